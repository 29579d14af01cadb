package console

import (
	"bytes"
	"context"
	"errors"
	"html/template"
	"net/http"
	"slices"
	"sync"
	"time"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// Config configures a Handler. All fields are required.
type Config struct {
	// API serves all other paths, and decides who may see the pages.
	API api
	// Look returns the state of the cluster.
	Look func(ctx context.Context) (Cluster, error)
	// Buckets returns the names of all buckets.
	Buckets func(ctx context.Context) ([]string, error)
	// Sizes returns the sizes of all buckets.
	Sizes func(ctx context.Context) ([]kv.BucketSize, error)
	// Top returns what clients are doing in the buckets for which mayRead returns true, or in one of them.
	Top func(ctx context.Context, bucket string, rows int, mayRead func(bucket string) bool) (kv.Top, error)
	// Actions returns the latest actions of users and events of the cluster, the newest first.
	Actions func(ctx context.Context) []kv.Action
	// Users returns all users.
	Users func(ctx context.Context) ([]kv.User, error)
	// History returns the load of a node, or of the whole cluster if the name is empty.
	History func(node string) History
	// Node is the name of the node that serves the pages, and HowToStart the sentence that says how to start it.
	Node, HowToStart string
	// TLSSetting is the name, in errors, of the setting that enables HTTPS for the pages; default "api_tls".
	TLSSetting string
}

type api interface {
	http.Handler
	Admit(w http.ResponseWriter, r *http.Request) (httpapi.Access, *httpapi.Problem)
}

// Handler serves the console's pages, and passes all other requests to the API. It is safe for concurrent use.
type Handler struct {
	cfg     Config
	names   cache[[]string]
	sizes   cache[map[string]kv.BucketSize]
	load    cache[bucketLoads]
	actions cache[[]kv.Action]
	nodes   cache[[]Node]
}

// New returns a handler.
func New(cfg Config) *Handler { return &Handler{cfg: cfg} }

// Path is the path of the first page.
const Path = "/"

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.EscapedPath()
	if !Serves(path) {
		h.cfg.API.ServeHTTP(w, fromScript(r))
		return
	}
	setHeaders(w)
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		refuse(w, http.StatusMethodNotAllowed, "This page is read-only: use GET.")
		return
	}
	if path == signOutPath {
		signOut(w, r)
		return
	}

	access, ok := h.admit(w, r)
	if !ok {
		return
	}
	switch v := views[path]; {
	case v != nil:
		v.serve(h, w, r, access)
	case path == historyPath:
		h.sendHistory(w, r)
	case path == plotsPath:
		sendPlots(w)
	case path == topPath:
		h.sendTop(w, r, access)
	case path == activityPath:
		p := newPage(r, access)
		p.Own = h.ownNode(r, h.recentNodes(r.Context()))
		h.addActivity(r.Context(), p)
		send(w, http.StatusOK, layout, p)
	default:
		h.sendFirstPage(w, r, access)
	}
}

func setHeaders(w http.ResponseWriter) {
	head := w.Header()
	head.Set("Cache-Control", "no-store")
	head.Set("Content-Security-Policy", policy)
	head.Set("Content-Type", "text/html; charset=utf-8")
	head.Set("Cross-Origin-Resource-Policy", "same-origin")
	head.Set("Referrer-Policy", "no-referrer")
	head.Set("X-Content-Type-Options", "nosniff")
}

// Unavailable responds for a node that is starting or stopping: as the API does, or with a page that waits for the node.
func Unavailable(w http.ResponseWriter, r *http.Request, why error) {
	if !Serves(r.URL.EscapedPath()) {
		httpapi.Unavailable(w, r, why)
		return
	}
	setHeaders(w)
	w.Header().Set("Retry-After", "1")
	refuse(w, http.StatusServiceUnavailable, why.Error())
}

func (h *Handler) sendFirstPage(w http.ResponseWriter, r *http.Request, access httpapi.Access) {
	buckets, err := parseBucketPage(r.URL.Query())
	if err != nil {
		refuse(w, http.StatusBadRequest, "The URL is not valid: "+err.Error())
		return
	}
	p := newPage(r, access)
	p.Buckets = &buckets
	h.fetchPage(r.Context(), access, p)
	p.Own = h.ownNode(r, p.Nodes)
	status := http.StatusOK
	if p.Nodes == nil {
		status = http.StatusServiceUnavailable
	}
	send(w, status, layout, p)
}

// statusTimeout limits the wait for the state of the cluster. Browsers refresh every second, so a node that hangs is
// noticed within 3 s.
const statusTimeout = 1500 * time.Millisecond

// fetchPage fetches the parts of the first page concurrently, because each may wait for a dead node.
func (h *Handler) fetchPage(ctx context.Context, access httpapi.Access, p *page) {
	ctx, cancel := context.WithTimeoutCause(ctx, statusTimeout, errSlow)
	defer cancel()
	var buckets []bucketRow
	var parts sync.WaitGroup
	parts.Go(func() { buckets = h.readableBuckets(ctx, access, p.Buckets) })
	parts.Go(func() { h.addActivity(ctx, p) })
	parts.Go(func() {
		var err error
		if p.Cluster, err = h.cfg.Look(ctx); err != nil {
			p.Cluster = Cluster{Alerts: []Alert{{Text: "The state of the cluster is not available: " + reasonOf(ctx, err), Command: "manykv status"}}}
		}
	})
	parts.Wait()
	p.Buckets.fill(buckets)
	p.nameBuckets(buckets)
	p.ReadOnly = len(buckets) > 0 && !slices.ContainsFunc(buckets, func(b bucketRow) bool { return access.May(kv.RoleWrite, b.Name) })
}

var errSlow = errors.New("no response in time")

// reasonOf returns the reason for a call's error in plain words: the context's cause if it ended.
func reasonOf(ctx context.Context, err error) string {
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if plain, ok := transport.Describe(err); ok {
		return "a node is unreachable: " + plain
	}
	return err.Error()
}

// refuse responds with a page that has only a message. If the cause may pass by itself, the page keeps trying.
func refuse(w http.ResponseWriter, status int, text string) {
	p := &page{Refused: true, Retries: status >= http.StatusInternalServerError, Alerts: []Alert{{Text: text}}}
	if p.Retries {
		p.Alerts[0].Help, p.Alerts[0].Command = "This page keeps trying. If that takes long, other nodes may be down. To find out, run:", "manykv status"
	}
	send(w, status, layout, p)
}

func send(w http.ResponseWriter, status int, layout *template.Template, p any) {
	var out bytes.Buffer
	if err := layout.Execute(&out, p); err != nil { // only a bug in our own types causes this
		panic(err)
	}
	w.WriteHeader(status)
	_, _ = w.Write(out.Bytes()) // fails only if the client is gone
}

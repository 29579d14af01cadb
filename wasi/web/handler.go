package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/bytesize"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

// Config holds the options of a Handler. Zero values select the defaults; Guest is
// required.
type Config struct {
	// Guest must be a program, or a component that exports wasi:http/incoming-handler.
	Guest *wasi.Guest
	// Open decides which buckets the guest's identifiers open; default wasi.Nothing.
	Open wasi.Policy
	// Env is added to the request's variables in each instance's environment.
	Env []string
	// Dirs are the directories that each instance may use.
	Dirs []wasi.Dir
	// Timeout limits each guest, including its work after the response or after its client has disconnected; default 30 s.
	Timeout time.Duration
	// BodyBytes limits a request's body; default 4 MiB. AllBodyBytes limits the bodies that
	// are held in memory for guests; default 64 MiB, or BodyBytes if that is more.
	BodyBytes, AllBodyBytes int64
	// Concurrent limits the number of running guests; default 16. Further requests wait
	// for up to QueueWait, default 1 s, but for no longer than Timeout.
	Concurrent int
	QueueWait  time.Duration
	// Background lets ServeHTTP return as soon as a response is complete, so that a guest's remaining work does not
	// delay the connection's next request. http.Server.Shutdown then no longer waits for guests: call Handler.Close
	// before you close their host or store.
	Background bool
	// HTTP returns the transport for the guests' requests; default: they may not send any. See wasi.AllowHTTP.
	HTTP func(host string) http.RoundTripper
	// Config has the keys and values of wasi:config and of Spin's variables.
	Config map[string]string
	// Logger receives failures of guests, their standard error, their wasi:logging messages, and the limits that are
	// reached; default: nothing is logged.
	Logger *slog.Logger
}

const (
	// maxHeaderBytes limits the header section of a response.
	maxHeaderBytes = 64 << 10
	// maxHeaders limits the headers of a request, each of which becomes a variable.
	maxHeaders = 100
	// refusalTime is how long a client may take to receive an error.
	refusalTime = 5 * time.Second
)

func (c Config) withDefaults() (Config, error) {
	if c.Guest == nil {
		return c, errors.New("web: got no Guest, want one")
	}
	c.Timeout = cmp.Or(c.Timeout, 30*time.Second)
	c.QueueWait = cmp.Or(c.QueueWait, time.Second)
	c.BodyBytes = cmp.Or(c.BodyBytes, 4<<20)
	c.AllBodyBytes = cmp.Or(c.AllBodyBytes, max(64<<20, c.BodyBytes))
	c.Concurrent = cmp.Or(c.Concurrent, 16)
	if c.Timeout < 0 || c.QueueWait < 0 || c.BodyBytes < 0 || c.Concurrent < 0 {
		return c, fmt.Errorf("web: Timeout %v, QueueWait %v, BodyBytes %d, Concurrent %d: negative values are not allowed", c.Timeout, c.QueueWait, c.BodyBytes, c.Concurrent)
	}
	if c.AllBodyBytes < c.BodyBytes {
		return c, fmt.Errorf("web: AllBodyBytes %d: want at least BodyBytes, which is %d", c.AllBodyBytes, c.BodyBytes)
	}
	if err := wasi.CheckDirs(c.Dirs); err != nil {
		return c, fmt.Errorf("web: Dirs: %w", err)
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, nil
}

// Handler is an http.Handler. It is safe for concurrent use.
type Handler struct {
	cfg    Config
	slots  chan struct{} // one slot for each running guest
	bodies atomic.Int64  // total size of the bodies in memory
	limits limitLog
	late   error // the cause when a guest exceeds its time limit

	life       context.Context // guests are stopped when it ends
	stopGuests context.CancelFunc

	closing sync.Once
	closed  chan struct{}
	ended   error // returned by Close

	next      chan *preparedInstance // at most one
	preparing sync.WaitGroup
	reserved  atomic.Bool // the instance for next is being created, or waits there
}

// New returns a handler.
func New(cfg Config) (*Handler, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if !cfg.Guest.IsProgram() && !cfg.Guest.AnswersHTTP() {
		return nil, fmt.Errorf("web: %w: the guest cannot answer requests: it exports neither wasi:http/incoming-handler nor _start", kv.ErrInvalid)
	}
	h := &Handler{
		cfg: cfg, slots: make(chan struct{}, cfg.Concurrent), closed: make(chan struct{}), next: make(chan *preparedInstance, 1),
		limits: limitLog{logger: cfg.Logger, limits: make(map[string]limitCount)},
		late:   fmt.Errorf("%w: the request took longer than the limit of %v", context.DeadlineExceeded, cfg.Timeout),
	}
	h.life, h.stopGuests = context.WithCancel(context.Background())
	return h, nil
}

// Close starts no more guests, and waits until all have finished, including those whose responses are complete or whose
// clients have disconnected. If ctx ends first, it stops them.
func (h *Handler) Close(ctx context.Context) error {
	h.closing.Do(func() {
		defer h.stopGuests()
		close(h.closed)
		for n := range cap(h.slots) {
			select {
			case h.slots <- struct{}{}: // never released
			case <-ctx.Done():
				h.ended = fmt.Errorf("web: %d guests are still running: %w", cap(h.slots)-n, context.Cause(ctx))
				return
			}
		}
		h.ended = h.closePrepared(ctx)
	})
	return h.ended
}

// isClosed reports whether Close was called.
func (h *Handler) isClosed() bool {
	select {
	case <-h.closed:
		return true
	default:
		return false
	}
}

// ServeHTTP runs a guest for a request. For a program, the client has Config.Timeout to send the body before the guest
// takes a slot, and the same time to receive the response, so that slow clients do not block other guests. A component
// receives the body as it arrives, and holds its slot until then. ServeHTTP returns when the guest has ended; see
// Config.Background.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.ContainsRune(r.URL.Path, 0) { // not allowed in an environment variable
		http.Error(w, "the path contains a NUL byte", http.StatusBadRequest)
		return
	}
	if len(r.Header) > maxHeaders {
		h.limits.reached(fmt.Sprintf("%d headers in a request", maxHeaders), "")
		http.Error(w, fmt.Sprintf("the request has %d headers, at most %d are allowed", len(r.Header), maxHeaders), http.StatusRequestHeaderFieldsTooLarge)
		return
	}
	if h.isClosed() {
		http.Error(w, "stopping", http.StatusServiceUnavailable)
		return
	}
	if h.cfg.Guest.AnswersHTTP() {
		h.serveComponent(w, r)
	} else {
		h.serveProgram(w, r)
	}
}

// admit takes a slot. If it returns false, it has already responded with an error.
func (h *Handler) admit(w http.ResponseWriter, r *http.Request) bool {
	if !h.enter(r.Context()) {
		w.Header().Set("Retry-After", "1")
		if h.isClosed() {
			http.Error(w, "stopping", http.StatusServiceUnavailable)
			return false
		}
		h.limits.reached(fmt.Sprintf("%d instances at a time", h.cfg.Concurrent), "Concurrent")
		http.Error(w, fmt.Sprintf("busy: %d requests are being served, which is the maximum", h.cfg.Concurrent), http.StatusServiceUnavailable)
		return false
	}
	// The guest is stopped before this deadline, which leaves time to send an error. An embedder's ResponseWriter need
	// not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(h.cfg.Timeout + refusalTime))
	return true
}

// bodyTooLarge logs that a body exceeds Config.BodyBytes.
func (h *Handler) bodyTooLarge() {
	h.limits.reached(bytesize.Rough(h.cfg.BodyBytes)+" for the body of a request", "BodyBytes")
}

// bodiesFull logs that a body does not fit Config.AllBodyBytes.
func (h *Handler) bodiesFull() {
	h.limits.reached(bytesize.Rough(h.cfg.AllBodyBytes)+" for the bodies of all requests", "AllBodyBytes")
}

// enter waits for a slot.
func (h *Handler) enter(ctx context.Context) bool {
	select {
	case h.slots <- struct{}{}:
		return true
	default:
	}
	wait := time.NewTimer(min(h.cfg.QueueWait, h.cfg.Timeout))
	defer wait.Stop()
	select {
	case h.slots <- struct{}{}:
		return true
	case <-wait.C:
	case <-ctx.Done():
	}
	return false
}

// logLines returns a writer for one of a guest's standard streams that logs each line.
func (h *Handler) logLines(path string) *lines {
	return &lines{log: func(line string) { h.cfg.Logger.Info("guest", "path", path, "stderr", line) }}
}

// process returns what all instances have in common.
func (h *Handler) process(log *messages) wasi.Process {
	return wasi.Process{
		Open: h.cfg.Open, Args: []string{"guest"}, Env: h.cfg.Env, HTTP: h.cfg.HTTP, Dirs: h.cfg.Dirs, Config: h.cfg.Config, Log: log.add,
		LimitReached: h.limits.reached,
	}
}

// messages logs up to maxLines of an instance's wasi:logging messages, and as many warnings and errors, so that other
// messages cannot displace these. Only the instance uses it, one call at a time.
type messages struct {
	logger   *slog.Logger
	path     string // path of the request; empty while the instance waits for one
	notes    int    // number of messages below slog.LevelWarn
	warnings int    // number of the other messages
}

func (m *messages) add(level slog.Level, about, message string) {
	ctx := context.Background()
	if !m.logger.Enabled(ctx, level) {
		return
	}
	count := &m.notes
	if level >= slog.LevelWarn {
		count = &m.warnings
	}
	*count++
	switch {
	case *count <= maxLines:
		m.logger.Log(ctx, level, "guest", "path", m.path, "context", about, "message", message)
	case *count == maxLines+1:
		m.logger.Warn("further messages of the guest are omitted", "path", m.path, "limit", maxLines)
	}
}

package console

import (
	"context"
	_ "embed"
	"html/template"
	"net/http"
	"strings"
	"time"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/kv"
)

// view is one of the other pages. The node sends only what depends on the user's roles. A script fetches the rest
// through the HTTP API, so a page cannot exceed its user's rights.
type view struct {
	layout *template.Template
	policy string
	// fill adds the page's data.
	fill func(h *Handler, ctx context.Context, v *viewData) *httpapi.Problem
}

// viewData is the data for the templates in views.html.
type viewData struct {
	access httpapi.Access
	At     string // the path
	Bucket string
	Prefix string
	User   string // who is signed in; empty: nobody
	Write  bool   // the user may change pairs of the bucket
	Admin  bool   // the user may see users
	Users  []kv.User

	Own       ownNode
	HasSecret bool // the user can sign out
}

var (
	//go:embed views.html
	viewsMarkup string
	//go:embed views.css
	viewsStyle string
	//go:embed api.js
	apiScript string
	//go:embed preview.js
	previewScript string
	//go:embed keys.js
	keysScript string
	//go:embed pairs.js
	pairsScript string
	//go:embed formats.js
	formatsScript string
	//go:embed expiry.js
	expiryScript string
	//go:embed value.js
	valueScript string
	//go:embed batch.js
	batchScript string
	//go:embed draft.js
	draftScript string

	views = map[string]*view{
		"/keys":  newView("keys", apiScript+previewScript+keysScript, (*Handler).fillBucket),
		"/value": newView("value", apiScript+pairsScript+formatsScript+expiryScript+valueScript, (*Handler).fillBucket),
		"/batch": newView("batch", apiScript+previewScript+batchScript+draftScript, (*Handler).fillBucket),
		"/users": newView("users", "", (*Handler).fillUsers),
	}
)

// newView returns the view for a template.
func newView(name, script string, fill func(*Handler, context.Context, *viewData) *httpapi.Problem) *view {
	css := style + viewsStyle
	all := template.Must(template.New("").Funcs(template.FuncMap{
		"style":  func() template.HTML { return template.HTML("<style>" + css + "</style>") },
		"script": func() template.HTML { return template.HTML(`<script type="module">` + script + "</script>") },
		"shown":  shown, "advice": advice,
	}).Parse(viewsMarkup + sharedMarkup))
	return &view{
		layout: all.Lookup(name), fill: fill,
		policy: strings.Join([]string{
			"default-src 'none'", "style-src " + digest(css), "script-src " + digest(script), "connect-src 'self'", "img-src data:",
			"base-uri 'none'", "form-action 'self'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
		}, "; "),
	}
}

// Serves reports whether the console, rather than the API, serves an escaped path.
func Serves(path string) bool {
	switch path {
	case Path, historyPath, plotsPath, topPath, activityPath, signOutPath:
		return true
	}
	return views[path] != nil
}

// serve responds with the page for a user.
func (v *view) serve(h *Handler, w http.ResponseWriter, r *http.Request, access httpapi.Access) {
	query := r.URL.Query()
	p := &viewData{
		access: access, At: r.URL.Path, Bucket: query.Get("bucket"), Prefix: query.Get("prefix"),
		User: access.User(), Admin: access.May(kv.RoleAdmin, kv.AllBuckets), HasSecret: hasSecret(r),
	}
	if problem := v.fill(h, r.Context(), p); problem != nil {
		refuse(w, problem.Status, problem.Detail)
		return
	}
	if p.Bucket != "" {
		p.Own = h.ownNode(r, h.recentNodes(r.Context()))
	}
	w.Header().Set("Content-Security-Policy", v.policy)
	send(w, http.StatusOK, v.layout, p)
}

// fillBucket is for pages about a bucket, which the user must be allowed to read.
func (h *Handler) fillBucket(_ context.Context, v *viewData) *httpapi.Problem {
	if err := kv.CheckBucketName(v.Bucket); err != nil {
		return &httpapi.Problem{Status: http.StatusBadRequest, Detail: "The URL names no bucket: " + err.Error()}
	}
	if v.Bucket == "." || v.Bucket == ".." {
		return &httpapi.Problem{Status: http.StatusNotFound, Detail: "Browsers treat the name of this bucket as a folder. Use the command line instead: manykv --help"}
	}
	if err := v.access.Needs(kv.RoleRead, v.Bucket); err != nil {
		return &httpapi.Problem{Status: http.StatusForbidden, Detail: "You may not read this bucket: " + err.Error()}
	}
	v.Write = v.access.May(kv.RoleWrite, v.Bucket)
	return nil
}

// usersTime limits the wait for the list of users. It is less than page.js waits for a page that it retries.
const usersTime = 4 * time.Second

func (h *Handler) fillUsers(ctx context.Context, v *viewData) *httpapi.Problem {
	if err := v.access.Needs(kv.RoleAdmin, kv.AllBuckets); err != nil {
		return &httpapi.Problem{Status: http.StatusForbidden, Detail: "Only admins of all buckets can see the users: " + err.Error()}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, usersTime, errSlow)
	defer cancel()
	var err error
	if v.Users, err = h.cfg.Users(ctx); err != nil {
		return &httpapi.Problem{Status: http.StatusServiceUnavailable, Detail: "The list of users is not available: " + reasonOf(ctx, err)}
	}
	return nil
}

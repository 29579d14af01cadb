package console

import (
	"context"
	"net/http"
	"time"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/kv"
)

// The pages that say who uses the cluster. Like the first page, they are rendered by the node, and page.js refreshes them.
const (
	topPath      = "/top"
	activityPath = "/activity"

	// topRows is the length of each table at topPath.
	topRows = 10
	// fewActions limits the actions, and also the events, on the first page. At most fewAlike of them have the same
	// name and user. Otherwise the moves of shards after a restart would hide the restart.
	fewActions = 8
	fewAlike   = 3
)

// sendTop responds with the busiest buckets, users and keys among the buckets that the user may read.
func (h *Handler) sendTop(w http.ResponseWriter, r *http.Request, access httpapi.Access) {
	p := newPage(r, access)
	p.Bucket = r.URL.Query().Get("bucket")
	if p.Bucket != "" {
		if problem := h.fillBucket(r.Context(), &viewData{access: access, Bucket: p.Bucket}); problem != nil {
			refuse(w, problem.Status, problem.Detail)
			return
		}
	}
	p.Own = h.ownNode(r, h.recentNodes(r.Context()))

	ctx, cancel := context.WithTimeoutCause(r.Context(), statusTimeout, errSlow)
	defer cancel()
	top, err := h.cfg.Top(ctx, p.Bucket, topRows, func(bucket string) bool { return access.May(kv.RoleRead, bucket) })
	top.HeldBack = readable(top.HeldBack, access)
	p.Top = &top
	status := http.StatusOK
	if err != nil {
		status = http.StatusServiceUnavailable
		p.Alerts = []Alert{{Text: "The load is not available: " + reasonOf(ctx, err), Command: "manykv status"}}
	}
	send(w, status, layout, p)
}

// addActivity adds the latest events and, for admins of all buckets, the latest actions of users.
func (h *Handler) addActivity(ctx context.Context, p *page) {
	all, _ := h.actions.get(ctx, func(ctx context.Context) ([]kv.Action, time.Duration, error) {
		return h.cfg.Actions(ctx), reuseFigures, nil
	})
	alike := make(map[[2]string]int)
	for _, a := range all {
		list := &p.Events
		if a.Interface != "" {
			if !p.Admin {
				continue
			}
			list = &p.Actions
		}
		kind := [2]string{a.Name, a.User}
		alike[kind]++
		if p.Path == activityPath || len(*list) < fewActions && alike[kind] <= fewAlike {
			*list = append(*list, a)
		}
	}
}

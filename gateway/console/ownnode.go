package console

import (
	"context"
	"net/http"
	"time"
)

const (
	// maxLinks limits the links to other consoles. More would be of no use, because any node shows the whole cluster.
	maxLinks = 6
	// reuseNodes is how long the list of nodes is reused for those links. Fetching it waits for nodes that hang.
	reuseNodes = 10 * time.Second
)

// ownNode is what a page needs once the node that serves it is gone, so every page brings it along.
type ownNode struct {
	Name, HowToStart string
	Others           []link // to the same page on other nodes
}

type link struct{ Node, URL string }

// ownNode returns the advice for a page. It prefers links to nodes that are serving.
func (h *Handler) ownNode(r *http.Request, nodes []Node) ownNode {
	own := ownNode{Name: h.cfg.Node, HowToStart: h.cfg.HowToStart}
	for _, bad := range []bool{false, true} {
		for _, n := range nodes {
			if n.Bad == bad && n.URL != "" && n.Name != own.Name && len(own.Others) < maxLinks {
				own.Others = append(own.Others, link{n.Name, n.URL + r.URL.RequestURI()})
			}
		}
	}
	return own
}

// recentNodes returns the last known nodes, for pages that don't show them.
func (h *Handler) recentNodes(ctx context.Context) []Node {
	nodes, _ := h.nodes.get(ctx, func(ctx context.Context) ([]Node, time.Duration, error) {
		c, err := h.cfg.Look(ctx)
		return c.Nodes, reuseNodes, err
	})
	return nodes
}

//go:build linux

package testbed

import (
	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/health"
)

// Health returns the newest view that any of the nodes has.
func Health(nodes []client.Status) (view health.View) {
	for _, n := range nodes {
		if n.Status != nil {
			view = health.Newer(view, n.Status.Health)
		}
	}
	return view
}

// SlowNodes returns the nodes that the cluster calls slow, each with the cause.
func SlowNodes(nodes []client.Status) map[string]string {
	slow := make(map[string]string)
	for id, n := range Health(nodes).Nodes {
		if n.IsSlow() {
			slow[string(id)] = n.Slow.String()
		}
	}
	return slow
}

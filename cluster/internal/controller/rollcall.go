package controller

import (
	"context"
	"slices"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// rollCall finds the members that the cluster cannot rely on. Being reachable is not enough: a node
// may run with another data directory, or be in a crash loop. So each new process is asked once, and
// an absence ends only with the node's own answer. The next leader begins with an empty rollCall.
type rollCall struct {
	c    *Controller
	last map[sharding.NodeID]presence
}

// presence is the result of a roll call for one node. The zero value gives it the benefit of the doubt.
type presence struct {
	absent    bool
	crashLoop bool   // whether that is why it is absent
	confirmed bool   // whether the process has answered that all is well
	process   uint64 // the process that has answered
}

// absentNodes returns the members whose downtime counts now, and those of them that are in a crash loop.
func (r *rollCall) absentNodes(ctx context.Context, m *sharding.Map, saved health.View) (absent, crashing []sharding.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	found := make([]presence, len(m.Nodes))
	wait.Each(slices.All(m.Nodes), func(i int, node sharding.Node) {
		last, known := r.last[node.ID]
		if !known {
			last.absent = saved.Nodes[node.ID].IsDown()
		}
		found[i] = r.check(ctx, node, last)
	})
	looping := 0
	for _, p := range found {
		if p.crashLoop {
			looping++
		}
	}
	commonCause := 2*looping > len(m.Nodes) // replicas would be no safer elsewhere
	r.last = make(map[sharding.NodeID]presence, len(m.Nodes))
	for i, node := range m.Nodes {
		r.last[node.ID] = found[i]
		if excused := found[i].crashLoop && commonCause; !found[i].absent || excused {
			continue
		}
		absent = append(absent, node.ID)
		if found[i].crashLoop {
			crashing = append(crashing, node.ID)
		}
	}
	return absent, crashing
}

func (r *rollCall) check(ctx context.Context, node sharding.Node, last presence) presence {
	if !r.c.reachable(node.ID) {
		return presence{absent: true}
	}
	process := r.c.cfg.Processes.Accepted(datadir.ServerOf(node)).ID
	epoch, alive := r.c.cfg.Gossip.MapEpoch(node.ID)
	hasMap := node.ID == r.c.cfg.Self || alive && epoch > 0 // another data directory gets none
	if hasMap && last.confirmed && last.process == process {
		return last
	}
	switch s, err := r.c.status(ctx, node.ID); {
	case err != nil:
		return presence{absent: last.absent || !hasMap}
	case s.Storage != datadir.FormatID(node.Storage):
		return presence{absent: true}
	case s.Crashes > 0:
		return presence{absent: true, crashLoop: true}
	}
	return presence{confirmed: true, process: process}
}

package raftnet

import (
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Raft does not tell its transport when a server leaves a group, so the group reads the configuration.

// removalTick is how often a running snapshot checks that its receiver is still a member.
const removalTick = time.Second

// isMember reports whether the newest configuration has a server. Before Bind, every server counts as a member.
func (g *Group) isMember(server raft.ServerAddress) bool {
	l := g.local.Load()
	return l == nil || slices.ContainsFunc(l.servers(), func(s raft.Server) bool { return s.Address == server })
}

// abortIfUnwanted calls abort when the group ends or the receiver has left it, unless disarm is called before. A
// receiver that hangs would otherwise hold a slot and the sender's state until snapshotTimeout.
func (o *offer) abortIfUnwanted(abort func()) (disarm func()) {
	g := o.group
	if o.args.SnapshotVersion == copyVersion && !g.isMember(o.target) { // the sender may not know a new member yet
		return g.atEnd(abort)
	}
	disarmed := make(chan struct{})
	g.work.Go(func() {
		tick := time.NewTicker(removalTick)
		defer tick.Stop()
		for wanted := true; wanted; {
			select {
			case <-tick.C:
				wanted = g.isMember(o.target)
			case <-g.stop:
				wanted = false
			case <-disarmed:
				return
			}
		}
		abort()
	})
	return func() { close(disarmed) }
}

// ForgetFormerMembers deletes each group's records of the servers that have left it.
func (n *Net) ForgetFormerMembers() {
	for _, g := range n.allGroups() {
		g.mu.Lock() // Raft publishes its configuration without a lock
		maps.DeleteFunc(g.followers, func(server raft.ServerAddress, _ *followerState) bool { return !g.isMember(server) })
		g.mu.Unlock()
	}
}

package raftnet

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Raft pauses after each failed request, for up to 10 s, even if the follower answers heartbeats again.
// A node that returns would wait that long for its entries, and so would writes that need it. So a
// request to a follower that is absent waits until it is heard again, and counts as one failure.

// errWasAbsent makes Raft build its request again.
var errWasAbsent = errors.New("raftnet: the follower has been absent")

// isAbsent reports whether this replica leads a term in which a member has fallen silent.
func (g *Group) isAbsent(target raft.ServerAddress, term uint64) bool {
	g.mu.Lock()
	heard := g.hears(g.follower(target))
	g.mu.Unlock()

	l := g.local.Load()
	return !heard && l != nil && l.raft.State() == raft.Leader && l.raft.CurrentTerm() == term && g.isMember(target)
}

// awaitReturn waits while a follower is absent, and returns the error for Raft.
func (g *Group) awaitReturn(target raft.ServerAddress, term uint64) error {
	for g.isAbsent(target, term) {
		if !g.sleep(slowPeerTick) {
			return raft.ErrTransportShutdown
		}
	}
	return errWasAbsent
}

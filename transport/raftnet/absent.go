package raftnet

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Raft pauses after each failed request, for up to 10 s, even if the follower answers heartbeats again.
// A node that returns would wait that long for its entries, and so would writes that need it. So a
// request to a follower that is absent waits until a heartbeat succeeds, and counts as one failure.

// absentAfter is how long heartbeats must have failed. Until then, Raft's pauses are below 100 ms.
const absentAfter = 5 * appendTimeout

// errWasAbsent makes Raft build its request again.
var errWasAbsent = errors.New("raftnet: the follower has been absent")

// silence is a time in which all heartbeats to a follower have failed.
type silence struct {
	term  uint64 // 0: the last heartbeat has succeeded
	since time.Time
}

// noteBeat records the outcome of a heartbeat.
func (g *Group) noteBeat(target raft.ServerAddress, term uint64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch f := g.follower(target); {
	case err == nil:
		f.silence = silence{}
	case f.silence.term != term:
		f.silence = silence{term, time.Now()}
	}
}

// isAbsent reports whether this replica leads a term in which a member has long missed its heartbeats.
func (g *Group) isAbsent(target raft.ServerAddress, term uint64) bool {
	g.mu.Lock()
	s := g.follower(target).silence
	g.mu.Unlock()
	l := g.local.Load()
	if l == nil || s.term != term || time.Since(s.since) < absentAfter {
		return false
	}
	return l.raft.State() == raft.Leader && l.raft.CurrentTerm() == term && g.isMember(target)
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

package raftnet

import "slices"

// A replica's log may show a leader's entries before they are durable (raftlog.AsyncLog), so that
// its disk and those of the followers work in parallel. Raft then already counts the replica's own
// copy. So that no entry is committed with too few durable copies, followers' answers are withheld
// from Raft until the entries that they acknowledge are also durable here. And so that no state
// machine gets ahead of its log, another leader's entries are withheld until the local entries at
// the same indexes are durable.

// heldAnswer is an answer that waits until the entries of its request are durable.
type heldAnswer struct {
	request *request
	msg     any
}

// Unsynced records that the log shows entries that are not durable yet, beginning with first. 0:
// all are durable.
func (g *Group) Unsynced(first uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unsynced = first
	g.held = slices.DeleteFunc(g.held, func(h heldAnswer) bool {
		if g.hasUnsynced(h.request.last) {
			return false
		}
		h.request.complete(h.request, h.msg)
		return true
	})
	g.changed.Broadcast()
}

// hasUnsynced reports whether the log shows an entry at or before index that is not durable yet.
// The caller holds mu.
func (g *Group) hasUnsynced(index uint64) bool { return g.unsynced != 0 && index >= g.unsynced }

// awaitSynced waits until all entries up to an index are durable, or the group ends.
func (g *Group) awaitSynced(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.hasUnsynced(index) && !g.closed {
		g.changed.Wait()
	}
}

package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// followerState is all that a group remembers about another server. Group.mu guards it.
type followerState struct {
	sentCommit   uint64    // the highest commit index that it was sent
	acknowledged time.Time // the start of the last successful AppendEntries, apart from heartbeats
	nextSnapshot time.Time // the end of the pause after a snapshot to a slow node
	continuedAt  uint64    // the index at which it last skipped a snapshot

	heard  time.Time // when its replica last showed that it runs; at first, when this record was made
	beat   sign      // its last beat that had this group
	polled time.Time // when it last asked for a pre-vote
	last   position  // the end of its log at that time
	ballot ballot    // this replica's last request for its vote

	// These fields belong to Group.ledTerm.
	matched       uint64 // the last entry that the follower has acknowledged
	needsSnapshot bool   // set from Raft's first attempt to send one until the follower accepts entries again
}

// follower returns the state of a follower. The caller holds mu.
func (g *Group) follower(target raft.ServerAddress) *followerState {
	f := g.followers[target]
	if f == nil {
		f = &followerState{heard: time.Now()}
		g.followers[target] = f
	}
	return f
}

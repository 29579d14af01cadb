package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// followerState is all that a group remembers about a server to which it sends. Group.mu guards it.
type followerState struct {
	sentCommit   uint64          // the highest commit index that it was sent
	beatAnswers  chan heldAnswer // holds its newest answer to a heartbeat
	acknowledged time.Time       // the start of the last successful AppendEntries, apart from heartbeats
	nextSnapshot time.Time       // the end of the pause after a snapshot to a slow node
	continuedAt  uint64          // the index at which it last skipped a snapshot
	silence      silence         // see absent.go

	// These fields belong to Group.ledTerm.
	matched       uint64 // the last entry that the follower has acknowledged
	needsSnapshot bool   // set from Raft's first attempt to send one until the follower accepts entries again
}

// follower returns the state of a follower. The caller holds mu.
func (g *Group) follower(target raft.ServerAddress) *followerState {
	f := g.followers[target]
	if f == nil {
		f = &followerState{beatAnswers: make(chan heldAnswer, 1)}
		g.followers[target] = f
	}
	return f
}

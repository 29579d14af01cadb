package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// While the leadership of a shard moves, its nodes do not know the next leader. A caller that got
// this as an answer would try one node after the other, maybe one that has just stopped, and pause
// between its rounds. So requests wait here until the leader is known, which takes a few
// milliseconds.

const (
	// leaderWait limits that wait, counted from when the first request found no leader: longer than
	// a transfer, and than the election after a process has ended. A shard that stays without a
	// leader does not delay requests, which may also be for other shards.
	leaderWait = 250 * time.Millisecond
	// firstLeaderTick is the first pause between two checks; it doubles up to lastLeaderTick.
	firstLeaderTick = time.Millisecond
	lastLeaderTick  = 20 * time.Millisecond
)

// leaderKnown reports whether the replica has a leader that accepts requests, as far as it knows.
func (r *Replica) leaderKnown() bool {
	group := r.raft.Load()
	known := true // without a group there is nothing to wait for
	switch {
	case group == nil:
	case group.State() == raft.Leader:
		known = r.handovers.Load() == 0 && r.announced(group)
	default:
		known = r.Leader() != ""
	}
	if known && r.leaderless.Load() != 0 {
		r.leaderless.Store(0)
	}
	return known
}

// AwaitLeader waits for at most leaderWait until the replica has a leader. It returns that leader,
// or "" if there is none.
func (r *Replica) AwaitLeader(ctx context.Context) sharding.NodeID {
	var ticks wait.Backoff
	for !r.leaderKnown() {
		now := time.Since(r.started)
		r.leaderless.CompareAndSwap(0, int64(now))
		if now-time.Duration(r.leaderless.Load()) >= leaderWait || !wait.For(ctx, ticks.Next(firstLeaderTick, lastLeaderTick)) {
			break
		}
	}
	return r.Leader()
}

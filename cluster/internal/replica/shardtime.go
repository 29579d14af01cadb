package replica

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/jepsen/seededbug"
)

// Shard time determines the age of sessions, and when keys expire. A leader stamps each entry that
// it proposes with its shard time. Its clock is monotonic, and starts at the time at which the
// previous leader was last heard. So shard time runs at most as fast as real time, stands still
// while there is no leader, and does not depend on wall clocks.

// shardClock is the starting point of a leader's shard time.
type shardClock struct {
	term uint64    // in which this replica leads
	base uint64    // shard time in milliseconds
	at   time.Time // when shard time was base; only the monotonic part is used
}

// noteApplying records when entries are about to be applied. It must be called before they are: a
// reader that combined the machine's new time with the older moment would count the time in between
// twice.
func (r *Replica) noteApplying() { r.applying.Store(int64(time.Since(r.started))) }

// termClock returns the clock of the current term; nil if this replica has not led in it. A new
// leader's clock starts with its first use, because Raft accepts proposals before it reports the
// election. It starts at the machine's time, plus how long the previous leader was heard after that.
// The clock of an earlier term is ahead by all the time since in which the shard had no leader.
func (r *Replica) termClock() *shardClock {
	group := r.raft.Load()
	for {
		c := r.clock.Load()
		if group == nil {
			return c
		}
		term := group.CurrentTerm()
		if c != nil && c.term == term {
			return c
		}
		if group.State() != raft.Leader {
			return nil
		}
		r.clock.CompareAndSwap(c, &shardClock{term: term, base: r.lastContact(group), at: time.Now()})
	}
}

// lastContact returns the shard time at which this follower last heard from the leader.
func (r *Replica) lastContact(group *raft.Raft) uint64 {
	now := r.machine.Time()
	applied := r.started.Add(time.Duration(r.applying.Load()))
	if silent := group.LastContact().Sub(applied); silent > 0 { // not if it has never heard from one
		now += uint64(silent.Milliseconds())
	}
	return now
}

// setClock sets the clock of a leader whose machine has applied everything of earlier terms. Before
// that, the machine of a node that has just started may have been far behind, and so the time at
// which the clock started.
func (r *Replica) setClock() {
	if c := r.termClock(); c != nil {
		r.clock.CompareAndSwap(c, &shardClock{term: c.term, base: r.Now(), at: time.Now()})
	}
}

// Now returns the current shard time by this leader's clock.
func (r *Replica) Now() uint64 {
	now := r.machine.Time()
	if c := r.termClock(); c != nil {
		passed := time.Since(c.at)
		if seededbug.On(seededbug.TimeByWallClock) {
			passed = max(0, time.Now().Round(0).Sub(c.at.Round(0)))
		}
		now = max(now, c.base+uint64(passed.Milliseconds()))
	}
	return now
}

// stamp returns the shard time for an entry proposed now.
func (r *Replica) stamp() []byte {
	return datadir.Stamp(r.Now())
}

// Left returns the remaining TTL, in ms, of a key that expires at end, or 0 if the key does not
// expire. A key whose expiry is due exists until an entry removes it.
func (r *Replica) Left(end uint64) uint64 {
	if end == 0 {
		return 0
	}
	now := r.Now()
	if group := r.raft.Load(); group != nil && group.State() != raft.Leader {
		now = r.lastContact(group) // for a stale read: the clock is only right while this node leads
	}
	return fsm.TimeLeft(now, end)
}

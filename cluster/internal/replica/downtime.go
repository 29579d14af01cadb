package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A monotonic clock ends with its process. So each replica of a data shard saves its epoch, the wall time at which
// shard time was zero. A restarted replica normally learns the time from a leader. If it becomes the leader first,
// it computes the time from its epoch, before it accepts any request.
//
// One wrong wall clock must not make keys expire early. So the epoch is the latest one, and the current time the
// earliest one, that a majority of the clocks allows (clockpoll.go). Only a shard with one replica relies on one clock.

const (
	// epochMargin, in ms, is added to a saved epoch, so that small changes in either direction need no write.
	epochMargin = 50
	// clockWait is how long a restarted leader waits for a second wall clock, or for a third if two disagree.
	clockWait = 3 * time.Second
)

// loadClock reads what a new Replica can know about shard time from the disk. parent may be nil.
func (r *Replica) loadClock(parent *Replica) {
	at := r.machine.Position()
	c := &shardClock{term: at.Term, base: r.machine.Time(), at: time.Now()}
	r.stamped.Store(c)
	index, err := r.logs.LastIndex()
	for ; err == nil && index > at.Index; index-- {
		var e raft.Log
		if err = r.logs.GetLog(index, &e); err == nil && isCommand(&e) {
			c.term, c.base = e.Term, max(c.base, datadir.ReadStamp(e.Extensions))
			break
		}
	}
	if err != nil || r.shard == sharding.Meta { // Open reports a damaged log
		return
	}
	epoch := r.cfg.Applied.Epoch(r.shard)
	if parent != nil && c.term == 1 && epoch.Term == 0 { // the child has had no leader, so its parent's clock is its own
		previous := parent.inherited()
		c.base = max(c.base, previous.now())
		c.at = time.Now()
		if saved := parent.epoch.Load(); saved != nil && saved.Term == previous.term {
			epoch = *saved
		}
	}
	if c.term > 0 && epoch.Term >= c.term {
		r.epoch.Store(&datadir.Epoch{Term: c.term, Wall: epoch.Wall})
	}
}

// saveEpoch writes the epoch if it has changed, and enough wall clocks are known.
func (r *Replica) saveEpoch() {
	if r.data == nil {
		return
	}
	r.savingEpoch.Lock()
	defer r.savingEpoch.Unlock()
	c, saved := r.inherited(), r.cfg.Applied.Epoch(r.shard)
	if unused := r.epoch.Load(); unused != nil && unused.Term == c.term { // c lacks the downtime
		return
	}
	shardTime := c.now() // first, so that a pause makes the epoch later
	wall := r.wall.now()
	epoch := datadir.Epoch{Term: c.term, Wall: wall.latest - int64(shardTime) + epochMargin}
	unchanged := max(epoch.Wall-saved.Wall, saved.Wall-epoch.Wall) <= epochMargin
	if !r.trusts(wall) || saved.Term == c.term && (unchanged || wall.disputed()) {
		return
	}
	if err := r.cfg.Applied.NoteEpoch(r.shard, epoch); err != nil {
		r.cfg.Fatal(fmt.Errorf("shard %d: record its time: %w", r.shard, err))
	}
}

// trusts reports whether a wall time rests on enough clocks for this replica.
func (r *Replica) trusts(wall wallTime) bool {
	voters := r.Voters()
	return wall.clocks > 1 || len(voters) == 1 && voters[0] == r.self
}

// countDowntime gives a new leader the shard time from its epoch, if it has not learnt the time since its start.
// Until then, Leads is false.
func (r *Replica) countDowntime(ctx context.Context, group *raft.Raft) {
	epoch := r.epoch.Load()
	if epoch == nil {
		return
	}
	if epoch.Term != r.inherited().term {
		r.epoch.Store(nil)
		return
	}
	wall := r.wall.now()
	for began := time.Now(); (!r.trusts(wall) || wall.disputed()) && time.Since(began) < clockWait; wall = r.wall.now() {
		r.wall.wanted.Raise()
		if !wait.For(ctx, clockPollPause/10) || group.State() != raft.Leader || r.epoch.Load() == nil {
			return
		}
	}
	if !r.trusts(wall) || wall.disputed() {
		r.logger.Warn("no two wall clocks agree, so keys may outlive their TTLs by the shard's downtime",
			"clocks", wall.clocks, "difference", time.Duration(wall.latest-wall.earliest)*time.Millisecond)
	}
	if r.trusts(wall) {
		previous := r.inherited()
		r.noteClock(&shardClock{term: epoch.Term, base: max(epoch.TimeAt(wall.earliest), previous.now()), at: time.Now()})
	}
	r.epoch.Store(nil)
}

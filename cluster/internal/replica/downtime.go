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

// A clock in memory ends with its process. So each replica of a data shard saves its epoch, the moment at which shard
// time was zero, both as an uptime and as a wall time. Within the same boot, the next process continues from the
// former. After a reboot, it normally learns the time from a leader. If it becomes the leader first, it computes the
// time from the wall epoch, before it accepts any request.
//
// One wrong wall clock must not make keys expire early. So the wall epoch is the latest one, and the current time the
// earliest one, that a majority of the clocks allows (wallclocks.go). Only a shard with one replica relies on one clock.

const (
	// epochMargin, in ms, is added to a saved epoch, so that small changes in either direction need no write.
	epochMargin = 50
	// clockWait is how long a leader waits after a reboot for a second wall clock, or for a third if two disagree.
	clockWait = 3 * time.Second
)

func withinMargin(a, b int64) bool { return max(a-b, b-a) <= epochMargin }

// loadClock reads what a new Replica can know about shard time from the disk. parent may be nil.
func (r *Replica) loadClock(parent *Replica) {
	c, err := r.newestStamp()
	r.stamped.Store(c)
	if err != nil || r.shard == sharding.Meta { // Open reports a damaged log
		return
	}

	epoch, sameBoot := r.cfg.Applied.WallEpoch(r.shard), r.cfg.Applied.UptimeEpoch(r.shard)
	if savedSinceBoot := agree(epoch.Zero, r.cfg.Applied.BootTime().Wall+sameBoot.Zero); !savedSinceBoot {
		r.earlierBoot = epoch
	}
	if c.term > 0 && sameBoot.Term >= c.term {
		c.at = min(c.at, time.Duration(sameBoot.Zero+int64(c.base))*time.Millisecond)
		r.polled.Store(c) // later stamps of this term may be old when they arrive
		return
	}

	if parent != nil && c.term == 1 && epoch.Term == 0 { // the child has had no leader, so its parent's clock is its own
		previous := parent.inherited()
		*c = *r.newClock(c.term, max(c.base, parent.read(previous)))
		if saved := parent.epoch.Load(); saved != nil && saved.Term == previous.term {
			epoch = *saved
		}
	}
	if c.term > 0 && epoch.Term >= c.term {
		r.epoch.Store(&datadir.Epoch{Term: c.term, Zero: epoch.Zero})
	}
}

// newestStamp returns a clock that starts now from the newest command of the log, or else from the machine's time.
func (r *Replica) newestStamp() (*shardClock, error) {
	at := r.machine.Position()
	c := r.newClock(at.Term, r.machine.Time())
	index, err := r.logs.LastIndex()
	for ; err == nil && index > at.Index; index-- {
		var e raft.Log
		if err = r.logs.GetLog(index, &e); err == nil && isCommand(&e) {
			c.term, c.base = e.Term, max(c.base, datadir.ReadStamp(e.Extensions))
			break
		}
	}
	return c, err
}

// saveEpoch writes the epochs if they have changed.
func (r *Replica) saveEpoch() {
	if r.data == nil {
		return
	}
	r.savingEpoch.Lock()
	defer r.savingEpoch.Unlock()
	c := r.inherited()
	if unused := r.epoch.Load(); unused != nil && unused.Term == c.term { // c lacks the downtime
		return
	}

	var err error
	epoch := datadir.Epoch{Term: c.term, Zero: c.at.Milliseconds() + 1 - int64(c.base) + epochMargin}
	if differ(epoch, r.cfg.Applied.UptimeEpoch(r.shard)) {
		err = r.cfg.Applied.NoteUptimeEpoch(r.shard, epoch)
	}
	if err == nil {
		err = r.saveWallEpoch(epoch)
	}
	if err != nil {
		r.cfg.Fatal(fmt.Errorf("shard %d: record its time: %w", r.shard, err))
	}
}

func differ(a, b datadir.Epoch) bool { return a.Term != b.Term || !withinMargin(a.Zero, b.Zero) }

// saveWallEpoch converts an epoch from the uptime to the wall time, and writes it if enough wall clocks are known.
func (r *Replica) saveWallEpoch(epoch datadir.Epoch) error {
	read := r.wall.bootTimes()
	if !r.trusts(read) {
		return nil
	}
	boot, err := r.wall.settle(read)
	epoch.Zero += boot.Wall

	// Shard time never outruns real time, so an earlier epoch means that the clocks are behind now, or were ahead.
	wentBack := r.earlierBoot.Term > 0 && epoch.Zero < r.earlierBoot.Zero-maxWallDifference
	doubtful := wentBack && boot.Trust != datadir.Stable
	if err != nil || doubtful || !differ(epoch, r.cfg.Applied.WallEpoch(r.shard)) {
		return err
	}
	return r.cfg.Applied.NoteWallEpoch(r.shard, epoch)
}

// trusts reports whether a reading rests on enough clocks for this replica.
func (r *Replica) trusts(read bootTimes) bool {
	voters := r.Voters()
	return read.clocks > 1 || len(voters) == 1 && voters[0] == r.self
}

// countDowntime gives a new leader the shard time from its wall epoch, if it has not learnt the time since a reboot.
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

	read := r.wall.bootTimes()
	decided := func() bool { return r.trusts(read) && !read.disputed() }
	for began := time.Now(); !decided() && time.Since(began) < clockWait; read = r.wall.bootTimes() {
		r.wall.wanted.Raise()
		if !wait.For(ctx, clockPollPause/10) || group.State() != raft.Leader || r.epoch.Load() == nil {
			return
		}
	}
	if !decided() {
		r.logger.Warn("no two wall clocks agree, so keys may outlive their TTLs by the shard's downtime",
			"clocks", read.clocks, "difference", time.Duration(read.latest-read.earliest)*time.Millisecond)
	}

	if r.trusts(read) {
		r.noteClock(r.newClock(epoch.Term, max(epoch.TimeAt(r.wall.now(read)), r.read(r.inherited()))))
	}
	r.epoch.Store(nil)
}

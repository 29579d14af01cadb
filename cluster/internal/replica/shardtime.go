package replica

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/raftlog"
)

// Shard time determines when keys expire. A leader stamps each command with
// its shard time when it appends the command to its log. Its clock runs on the machine's uptime, and
// continues the clock of the previous leader. So the time without a leader counts too, as does a sleep.
//
// Nothing expires early, because from any command to any later one, shard time advances by at most
// the real time between them. Within a term, one clock ensures that. A new leader starts from a reading of
// the clock that has stamped the newest command of its log, and adds the real time since that reading.
// The clock of an earlier term would not do: it is ahead if a later leader could not count an outage.
//
// A replica has two such readings. The newest stamp is always there, but it may have been old when it arrived.
// So replicas also ask the leaders for their clocks (clockpoll.go). Only a reboot needs wall clocks (downtime.go).
//
// Sessions and receipts must outlast any repetition, and keeping them longer is harmless. So they age only while one
// leader runs: its first stamp, and the first one after a sleep, mark the time since the previous entry as a gap.

const (
	// driftDivisor bounds how much faster one machine's uptime may run than another's: by an eighth.
	driftDivisor = 8
	// minGap is by how much shard time must have outrun Go's monotonic clock to count as a gap.
	minGap = time.Second
)

// shardClock is a reading of the clock of a term, from which that clock can be continued.
type shardClock struct {
	term  uint64
	base  uint64        // shard time in milliseconds
	at    time.Duration // the uptime at which shard time was base, or a later one
	final bool          // for a leader's own clock: whether setClock has run, after which the clock does not jump
}

// newClock returns a clock that shows base now.
func (r *Replica) newClock(term, base uint64) *shardClock {
	return &shardClock{term: term, base: base, at: r.cfg.Uptime.Now()}
}

// read returns the time that a clock shows now.
func (r *Replica) read(c *shardClock) uint64 {
	return c.base + uint64((r.cfg.Uptime.Now() - c.at).Milliseconds())
}

// lastStamp describes the last stamp that a replica has made.
type lastStamp struct {
	term, time uint64
	made       time.Time // only the monotonic part is used, which stands still during a sleep
}

// leavesGap reports whether the time until the next stamp is a gap.
func (s lastStamp) leavesGap(next lastStamp) bool {
	passed := time.Duration(next.time-s.time) * time.Millisecond
	return next.term != s.term || passed > next.made.Sub(s.made)+minGap
}

// stampingLog is a replica's log as Raft sees it. Stamping commands here, and not when they are
// proposed, ensures that each stamp comes from the clock of the entry's own term.
type stampingLog struct {
	*raftlog.AsyncLog
	r *Replica
}

// StoreLog is StoreLogs for one entry.
func (l stampingLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs stamps a leader's new commands, and appends the entries. Raft passes the same entries to
// the state machine later. A replica that is closing leaves them without a stamp, so they do not
// advance shard time.
func (l stampingLog) StoreLogs(entries []*raft.Log) error {
	var newest *raft.Log
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			l.r.configured.Store(e.Index)
		} else if isCommand(e) {
			newest = e
		}
	}
	if newest == nil {
		return l.AsyncLog.StoreLogs(entries)
	}
	release := func() {}
	if l.r.raftLeads() {
		var err error
		if release, err = l.r.reserveDisk(entries); err != nil {
			return err
		}
		stamp := l.r.stamp()
		for _, e := range entries {
			if isCommand(e) {
				e.Extensions = stamp
			}
		}
	}
	l.r.noteStamp(newest)
	return l.StoreThen(entries, release)
}

func isCommand(e *raft.Log) bool { return e.Type == raft.LogCommand }

// noteStamp records the time of the command that is about to end the log.
func (r *Replica) noteStamp(e *raft.Log) {
	before := r.stamped.Swap(r.newClock(e.Term, datadir.ReadStamp(e.Extensions)))
	if before.term != e.Term {
		r.saveEpoch()
	}
	if before.term != e.Term || r.epoch.Load() != nil {
		r.wall.wanted.Raise()
	}
}

// noteClock records a leader's answer about its clock.
func (r *Replica) noteClock(c *shardClock) {
	for {
		old := r.polled.Load()
		if c.term < r.inherited().term || old != nil && c.term < old.term {
			return
		}
		if r.polled.CompareAndSwap(old, c) {
			r.epoch.Store(nil)
			return
		}
	}
}

// inherited returns the clock that this replica would continue as a new leader.
func (r *Replica) inherited() *shardClock {
	c := r.stamped.Load()
	if term := r.machine.Position().Term; term > c.term { // it has installed a snapshot
		c = r.newClock(term, r.machine.Time())
	}
	polled := r.polled.Load()
	if polled == nil || polled.term != c.term {
		return c
	}
	if older := c.at - polled.at; older > 0 { // if this node's clock is fast, that must not shorten the TTLs of later commands
		base := polled.base + uint64((older - older/driftDivisor).Milliseconds())
		return &shardClock{term: c.term, base: max(c.base, base), at: c.at}
	}
	return polled
}

// termClock returns the clock of the current term; nil if this replica has not led in it. A new
// leader's clock starts with its first use, because Raft accepts proposals before it reports the
// election.
func (r *Replica) termClock() *shardClock {
	group := r.raft.Load()
	if group == nil {
		return nil
	}
	for {
		c, term := r.clock.Load(), group.CurrentTerm()
		if c != nil && c.term == term {
			return c
		}
		if group.State() != raft.Leader || r.epoch.Load() != nil {
			return nil
		}
		r.clock.CompareAndSwap(c, r.newClock(term, max(r.read(r.inherited()), r.machine.Time())))
	}
}

// setClock sets the clock of a leader whose machine has applied everything of earlier terms. Before
// that, the machine may have been far behind, and so the time at which the clock started.
func (r *Replica) setClock() {
	r.stamping.Lock()
	defer r.stamping.Unlock()
	if c := r.termClock(); c != nil {
		final := r.newClock(c.term, r.Now())
		final.final = true
		r.clock.CompareAndSwap(c, final)
		r.noteClock(final)
	}
}

// Now returns the current shard time. Unless this replica leads, that is an estimate, which may rest on
// nothing but this node's wall clock.
func (r *Replica) Now() uint64 {
	now := r.machine.Time()
	if c := r.termClock(); c != nil {
		return max(now, r.read(c))
	}
	c := r.inherited()
	if polled := r.polled.Load(); polled != nil && polled.term > c.term { // the replica is catching up
		c = polled
	} else if epoch := r.epoch.Load(); epoch != nil && epoch.Term == c.term {
		now = max(now, epoch.TimeAt(r.wall.now(r.wall.bootTimes())))
	}
	return max(now, r.read(c))
}

// Clocks reads the clock of the last term that each replica has led. A backup process dates that
// term's entries with it, even if the term has ended.
func (s *Set) Clocks() (all []wire.TermClock) {
	for shard, r := range s.All() {
		if c := r.clock.Load(); c != nil && c.final {
			all = append(all, wire.TermClock{Shard: shard, Term: c.term, Now: r.read(c)})
		}
	}
	return all
}

// stamp returns the shard time for a command that this leader appends now.
func (r *Replica) stamp() []byte {
	r.stamping.Lock()
	defer r.stamping.Unlock()
	r.epoch.Store(nil) // the clock must not jump after a command

	next := lastStamp{time: r.machine.Time(), made: time.Now()}
	if c := r.termClock(); c != nil {
		next.term, next.time = c.term, max(next.time, r.read(c))
	}

	afterGap := r.lastStamp.leavesGap(next) && r.data != nil && r.cfg.Format.Version() >= codec.GapsVersion
	r.lastStamp = next
	return datadir.Stamp(next.time, afterGap)
}

// Left returns the remaining TTL, in ms, of a key that expires at end, or 0 if the key does not
// expire. A key whose expiry is due exists until an entry removes it.
func (r *Replica) Left(end uint64) uint64 {
	if end == 0 {
		return 0
	}
	return fsm.TimeLeft(r.Now(), end)
}

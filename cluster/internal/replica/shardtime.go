package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/raftlog"
)

// Shard time determines the age of sessions, and when keys expire. A leader stamps each command with
// its shard time when it appends the command to its log. Its clock is monotonic, and starts at the
// time at which the previous leader was last heard. So shard time does not depend on wall clocks,
// and stands still while there is no leader.
//
// Nothing expires early, because from any command to any later one, shard time advances by at most
// the real time between them. Within a term, one clock ensures that. A new leader starts from its
// machine's time, and adds only real time that has passed since it stored the newest command of its
// log. That includes commands that it has not applied yet: they may be committed, and may have been
// written after an outage for which shard time stood still.
//
// A replica that restarts or installs a snapshot knows only the time of the last entry. If it then leads, keys last
// longer by the time that it has missed. So an idle shard with keys that expire records its time at intervals, and
// before a handover.

const (
	// recordEvery is the interval, in ms, at which such a shard records its time.
	recordEvery = 5000
	// recordIdle is how long, in ms, a shard must have been without entries to need one that only records its time.
	recordIdle = 250
	// recordTimeout limits how long that entry delays a handover.
	recordTimeout = peer.ElectionTimeout / 4
)

// shardClock is the starting point of a leader's shard time.
type shardClock struct {
	term  uint64    // in which this replica leads
	base  uint64    // shard time in milliseconds
	at    time.Time // when shard time was base; only the monotonic part is used
	final bool      // whether setClock has run, after which the clock does not jump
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
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			l.r.configured.Store(e.Index)
		}
	}
	if !slices.ContainsFunc(entries, isCommand) {
		return l.AsyncLog.StoreLogs(entries)
	}
	release := func() {}
	if l.r.raftLeads() {
		var err error
		if release, err = l.r.claimDisk(entries); err != nil {
			return err
		}
		stamp := l.r.stamp()
		for _, e := range entries {
			if isCommand(e) {
				e.Extensions = stamp
			}
		}
	}
	l.r.noteReceived()
	return l.StoreThen(entries, release)
}

func isCommand(e *raft.Log) bool { return e.Type == raft.LogCommand }

// noteReceived records that commands or a snapshot have arrived. It must be called before they are
// applied: a reader that combined the machine's new time with the older moment would count the time
// in between twice.
func (r *Replica) noteReceived() { r.received.Store(int64(time.Since(r.started))) }

// termClock returns the clock of the current term; nil if this replica has not led in it. A new
// leader's clock starts with its first use, because Raft accepts proposals before it reports the
// election. The clock of an earlier term is ahead by all the time since in which the shard had no leader.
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
		if group.State() != raft.Leader {
			return nil
		}
		r.clock.CompareAndSwap(c, &shardClock{term: term, base: r.lastContact(group), at: time.Now()})
	}
}

// lastContact returns the shard time at which this follower last heard from the leader, or an
// earlier one.
func (r *Replica) lastContact(group *raft.Raft) uint64 {
	now := r.machine.Time()
	received := r.started.Add(time.Duration(r.received.Load()))
	if silent := group.LastContact().Sub(received); silent > 0 { // not if it has never heard from one
		now += uint64(silent.Milliseconds())
	}
	return now
}

// setClock sets the clock of a leader whose machine has applied everything of earlier terms. Before
// that, the machine may have been far behind, and so the time at which the clock started.
func (r *Replica) setClock() {
	r.stamping.Lock()
	defer r.stamping.Unlock()
	if c := r.termClock(); c != nil {
		r.clock.CompareAndSwap(c, &shardClock{term: c.term, base: r.Now(), at: time.Now(), final: true})
	}
}

// Now returns the current shard time by this leader's clock.
func (r *Replica) Now() uint64 {
	now := r.machine.Time()
	if c := r.termClock(); c != nil {
		passed := time.Since(c.at)
		now = max(now, c.base+uint64(passed.Milliseconds()))
	}
	return now
}

// recordDue reports whether this leader's shard was idle when the current interval began, and has been since. The
// intervals follow the wall clock only so that the entries of all shards share a sync.
func (r *Replica) recordDue() bool {
	sinceBegin := uint64(time.Now().UnixMilli()) % recordEvery
	return r.Now() >= r.machine.Time()+sinceBegin+recordIdle
}

// recordTime commits an entry with the current time, if this leader's shard is idle and has keys that expire.
func (r *Replica) recordTime(ctx context.Context, group *raft.Raft) {
	if r.data == nil || r.data.Due() == fsm.NoEnd || r.Now() < r.machine.Time()+recordIdle {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_ = r.announce(ctx, group) // without it, keys last at most recordEvery longer
}

// Clocks reads the clock of the last term that each replica has led. A backup process dates that
// term's entries with it, even if the term has ended.
func (s *Set) Clocks() (all []wire.TermClock) {
	for shard, r := range s.All() {
		if c := r.clock.Load(); c != nil && c.final {
			now := c.base + uint64(time.Since(c.at).Milliseconds())
			all = append(all, wire.TermClock{Shard: shard, Term: c.term, Now: now})
		}
	}
	return all
}

// stamp returns the shard time for a command that is appended now.
func (r *Replica) stamp() []byte {
	r.stamping.Lock()
	defer r.stamping.Unlock()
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

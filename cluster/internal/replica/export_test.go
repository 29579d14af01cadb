package replica

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/snapshot"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// What the tests on whole nodes use of a replica's internals. They cannot be in this package, which nodes import.

const (
	CommitTimeout   = commitTimeout
	FirstElection   = firstElection
	SuccessionDelay = successionDelay
	SweepEvery      = sweepEvery
)

var (
	ErrSplitWaits = errSplitWaits
	NewClients    = newClients
)

func (c *Config) OnStep(reached func(step string)) { c.reached = reached }

func (s *Set) Config() *Config                       { return &s.cfg }
func (s *Set) Open(g *sharding.Group) error          { return s.open(g) }
func (s *Set) Remove(shard sharding.Shard) error     { return s.remove(shard) }
func (s *Set) Drop(shard sharding.Shard) error       { return s.drop(shard) }
func (s *Set) SnapshotAll(ctx context.Context) error { return s.snapshotAll(ctx) }

func (r *Replica) Server() raft.ServerID                 { return r.self }
func (r *Replica) Raft() *raft.Raft                      { return r.raft.Load() }
func (r *Replica) Servers() []raft.Server                { return r.configuration() }
func (r *Replica) MustCatchUp() bool                     { return r.condition().joining }
func (r *Replica) Snapshots() *snapshot.Store            { return r.snapshots }
func (r *Replica) Votes() *raftlog.ShardVotes            { return r.votes }
func (r *Replica) GuardedLog() raft.LogStore             { return guardedLog{r.logs, r} }
func (r *Replica) Campaign()                             { r.trans.Load().Campaign(r.State().Term) }
func (r *Replica) DamageLog(cause error)                 { r.isolate(logDamage(cause)) }
func (r *Replica) CheckSessions() error                  { return r.checkSessions() }
func (r *Replica) LimitSessions(bytes int)               { r.cfg.maxSessionBytes = bytes }
func (r *Replica) MarkVerified(node sharding.NodeID)     { r.verified.at.Store(node, time.Now()) }
func (r *Replica) CommitEntry(ctx context.Context) error { return r.announce(ctx, r.Raft()) }

// Truncate takes a snapshot, and trims the log to its last bytes without keeping anything for other members.
func (r *Replica) Truncate(ctx context.Context, tailBytes int64) error {
	err := r.Snapshot(ctx)
	covered, _ := r.snapshots.Covered()
	return errors.Join(err, r.TrimBefore(min(covered, r.logs.FirstWithin(math.MaxUint64, tailBytes))))
}

func (r *Replica) Change(ctx context.Context, c Change) error { return r.change(ctx, r.Raft(), c) }

// Established reports whether the replica leads, and has committed an entry in its term.
func (r *Replica) Established() bool {
	group := r.Raft()
	return group != nil && group.State() == raft.Leader && r.announced(group)
}

// SkipTime lets time pass for a leader without an entry.
func (r *Replica) SkipTime(d time.Duration) {
	r.stamping.Lock()
	defer r.stamping.Unlock()
	r.lastStamp.made = r.lastStamp.made.Add(-d)

	later := *r.termClock()
	later.base += uint64(d.Milliseconds())
	r.clock.Store(&later)
}

// Sweep sweeps as if the node had only this replica.
func (r *Replica) Sweep(ctx context.Context) { r.sweep(ctx) }

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// splitLag is how many entries a voter may be behind when its shard splits: it applies them within
	// milliseconds.
	splitLag = 1000
	// absentVoter is how long a split waits for a voter that doesn't answer: longer than a restart takes.
	// The voter's node may be lost, and the shard can only move away from it after the split.
	absentVoter = 3 * time.Minute
	// childTick is the pause between two checks whether a voter has caught up, or a child has a leader.
	childTick = 5 * time.Millisecond
)

// errSplitWaits means that a shard cannot split yet, or that its child has no leader yet. The wrapping
// error says why.
var errSplitWaits = errors.New("the split waits")

// Split takes the next step of a split on the leader of the parent: the child gets the slots from first
// on. It returns a description of the step. Once the child has a leader, it returns the index of the entry
// in the parent's log with which the child began. The error says why the next step has to wait.
//
// A split can neither be cancelled nor changed: the caller repeats the same call until it returns an index.
func (r *Replica) Split(ctx context.Context, child sharding.Shard, first uint16) (born uint64, did string, err error) {
	if !r.changing.TryLock() { // the child gets the voters of this moment
		return 0, "", ErrStepping
	}
	defer r.changing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	group := r.raft.Load()
	if group == nil || !r.announced(group) {
		return 0, "", peer.ErrNotReady
	}
	for _, c := range r.data.Children() {
		if c.Shard == child {
			return r.childLeads(ctx, &c)
		}
	}
	servers, err := r.splittable(ctx, group)
	if err != nil {
		return 0, "", err
	}
	r.cfg.reach("cluster.split.ready")
	command := kv.AppendSplit(nil, uint32(child), first, raft.EncodeConfiguration(raft.Configuration{Servers: servers}))
	if err := r.proposeOwn(ctx, group, command); err != nil {
		return 0, "", fmt.Errorf("split off shard %d: %w", child, err)
	}
	if err := r.announce(ctx, group); err != nil { // so that the followers apply the split at once
		r.logger.Debug("followers learn of the split later", "error", err)
	}
	return 0, fmt.Sprintf("splitting off shard %d at slot %d", child, first), nil
}

// prepareSplit empties the write buffer. Otherwise the split's entry would do that, and all writes to the shard
// would wait. A replica that refuses entries fails, so that it counts as absent: it would never catch up.
func (r *Replica) prepareSplit() error {
	if r.data == nil {
		return fmt.Errorf("shard %d cannot split", r.shard)
	}
	if refuses := r.cfg.Net.Refuses; refuses != nil {
		if err := refuses(uint32(r.shard)); err != nil {
			return err
		}
	}
	return errors.Join(r.data.Drain(), r.data.Drain()) // the second one moves what has arrived during the first
}

// absences records since when voters have failed all attempts to prepare a split, in one term.
type absences struct {
	term  uint64
	since map[raft.ServerID]time.Time
}

// of returns since when a voter that has just failed to answer is absent.
func (a *absences) of(id raft.ServerID) time.Time {
	if since, ok := a.since[id]; ok {
		return since
	}
	return time.Now()
}

// splittable returns the voters, this one first because it should also lead the child. All of them must
// be able to apply the split soon, except those that have been absent for long.
func (r *Replica) splittable(ctx context.Context, group *raft.Raft) ([]raft.Server, error) {
	have := r.configuration()
	if err := r.confirmServers(ctx, group, have); err != nil {
		return nil, err
	}
	commit := group.CommitIndex()
	first, err := r.logs.FirstIndex()
	if err != nil {
		return nil, err
	}
	if term := group.CurrentTerm(); r.absences.term != term {
		r.absences = absences{term: term}
	}
	late, absentSince := make([]error, len(have)), make([]time.Time, len(have))
	behind := make([]bool, len(have))
	wait.Each(slices.All(have), func(i int, s raft.Server) {
		p, err := r.cfg.Peers.PrepareSplit(ctx, s.ID, r.shard)
		if err != nil {
			absentSince[i] = r.absences.of(s.ID)
		}
		switch {
		case err != nil && time.Since(absentSince[i]) > absentVoter:
		case err != nil:
			late[i] = fmt.Errorf("%w for %s: %w", errSplitWaits, s.ID, err)
		case s.Suffrage != raft.Voter || p.Newcomer:
			late[i] = fmt.Errorf("%w until %s votes", errSplitWaits, s.ID)
		case p.Commit+splitLag < commit || p.Commit+1 < first: // after the split it would get no snapshot
			late[i] = fmt.Errorf("%w for %s, which has %d of %d entries", errSplitWaits, s.ID, p.Commit, commit)
		default:
			behind[i] = p.Commit < commit
		}
	})
	r.absences.since = make(map[raft.ServerID]time.Time)
	for i, since := range absentSince {
		if !since.IsZero() {
			r.absences.since[have[i].ID] = since
		}
	}
	if err := errors.Join(late...); err != nil {
		return nil, err
	}
	for i, s := range have {
		if !behind[i] {
			continue
		}
		// The other voters' logs may begin after any committed entry, and one of them may lead after the
		// split, when it must not send a snapshot.
		if _, err := r.awaitCommit(ctx, group, commit, s.ID); err != nil {
			return nil, fmt.Errorf("%w for %s: %w", errSplitWaits, s.ID, err)
		}
	}
	self := slices.IndexFunc(have, func(s raft.Server) bool { return s.ID == r.self })
	if self < 0 {
		return nil, peer.ErrNotLeader
	}
	r.absences = absences{}
	return slices.Concat(have[self:self+1], have[:self], have[self+1:]), nil
}

// childLeads waits until a leader of a child has committed an entry, and returns the index with which the
// child began.
func (r *Replica) childLeads(ctx context.Context, c *fsm.Child) (born uint64, did string, err error) {
	for {
		for _, server := range r.Voters() {
			if p, err := r.cfg.Peers.Progress(ctx, server, c.Shard); err == nil && p.Commit > c.Born {
				return c.Born, "", nil
			}
		}
		if !wait.For(ctx, childTick) {
			return 0, "", fmt.Errorf("%w until shard %d has a leader", errSplitWaits, c.Shard)
		}
	}
}

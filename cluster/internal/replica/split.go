package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// childTick is the pause between two checks whether a voter has caught up, or a child has a leader.
const childTick = 5 * time.Millisecond

// errSplitWaits means that a shard cannot split yet, or that its child has no leader yet. The wrapping
// error says why.
var errSplitWaits = errors.New("the split waits")

// Split takes the next step of a split on the leader of the parent: the child gets the slots from first
// on. It returns a description of the step. Once the child has a leader, it returns the index of the entry
// in the parent's log with which the child began. The error says why the next step has to wait.
//
// A split can neither be cancelled nor changed: the caller repeats the same call until it returns an index.
func (r *Replica) Split(ctx context.Context, child sharding.Shard, first uint16) (index uint64, did string, err error) {
	if !r.changing.TryLock() { // the child gets the voters of this moment
		return 0, "", ErrStepping
	}
	defer r.changing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, r.net.Patience(stepTimeout))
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
	if err := r.checkSessions(); err != nil { // the child gets a copy of them
		return 0, "", err
	}
	servers, err := r.splittable(ctx, group)
	if err != nil {
		return 0, "", err
	}
	r.cfg.reach("cluster.split.ready")
	command := codec.AppendSplit(nil, uint32(child), first, raft.EncodeConfiguration(raft.Configuration{Servers: servers}))
	if err := r.proposeOwn(ctx, group, command); err != nil {
		return 0, "", fmt.Errorf("split off shard %d: %w", child, err)
	}
	if err := r.announce(ctx, group); err != nil { // so that the followers apply the split at once
		r.logger.Debug("followers learn of the split later", "error", err)
	}
	return 0, fmt.Sprintf("splitting off shard %d at slot %d", child, first), nil
}

// manySessions reports whether no split should be reserved, because Split might have to wait for
// sessions to expire, and the shard could not move meanwhile. The last quarter of the limit is for
// the clients that arrive between the reservation and the split.
func (r *Replica) manySessions() bool {
	return r.data != nil && r.data.SessionBytes() > cmp.Or(r.cfg.maxSessionBytes, maxSessionBytes)/4*3
}

// prepareSplit empties the write buffer. Otherwise the split's entry would do that, and all writes to the shard
// would wait. A replica that refuses entries fails, since it cannot help to commit the split.
func (r *Replica) prepareSplit() error {
	if r.data == nil {
		return fmt.Errorf("shard %d cannot split", r.shard)
	}
	if err := r.condition().halted(); err != nil {
		return err
	}
	if err := r.refuses(); err != nil {
		return err
	}
	return errors.Join(r.data.Drain(), r.data.Drain()) // the second one moves what has arrived during the first
}

// splittable returns the voters, this one first because it should also lead the child. This one and a majority must
// be prepared, since writes wait until they have applied the split. The others may be absent: they vote in the
// child however they catch up (child.go). Still, the split
// waits up to maxLagWait for a voter that answers but lags.
func (r *Replica) splittable(ctx context.Context, group *raft.Raft) ([]raft.Server, error) {
	have := r.configuration()
	if err := r.confirmServers(ctx, group, have); err != nil {
		return nil, err
	}
	self := slices.IndexFunc(have, func(s raft.Server) bool { return s.ID == r.self })
	if self < 0 {
		return nil, peer.ErrNotLeader
	}
	progress, failures := make([]peer.Progress, len(have)), make([]error, len(have))
	wait.Each(slices.All(have), func(i int, s raft.Server) {
		progress[i], failures[i] = r.cfg.Peers.PrepareSplit(ctx, s.ID, r.shard)
	})
	prepared := 0
	for i, s := range have {
		if failures[i] != nil {
			failures[i] = fmt.Errorf("%w for %s: %w", errSplitWaits, s.ID, failures[i])
			continue
		}
		if s.Suffrage != raft.Voter || progress[i].Joining {
			return nil, fmt.Errorf("%w until %s votes", errSplitWaits, s.ID)
		}
		err := r.MayCountOn(s.ID, progress[i])
		if err == nil {
			prepared++
			continue
		}
		failures[i] = fmt.Errorf("%w: %w", errSplitWaits, err)
		slow := r.cfg.Peers.Health().Nodes[datadir.NodeOf(s.ID)].IsSlow()
		if !slow && r.lagWait.extend() {
			return nil, failures[i]
		}
	}
	if failures[self] != nil || prepared <= len(r.Voters())/2 {
		return nil, errors.Join(failures...)
	}
	return slices.Concat(have[self:self+1], have[:self], have[self+1:]), nil
}

// childLeads waits until a leader of a child has committed an entry, and returns the index with which the
// child began.
func (r *Replica) childLeads(ctx context.Context, c *fsm.Child) (splitIndex uint64, did string, err error) {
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

package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/timescale"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A damaged replica is quarantined: it serves and applies nothing, and keeps all that it has. Its
// part in Raft depends on what is damaged (quarantine.go):
//
//   - With a damaged log it takes none, because its vote could elect a leader that lacks
//     acknowledged writes.
//   - With a damaged state (fsm/damage.go) it still stores entries and votes, so one intact replica
//     keeps the shard available. It may even win an election, since the intact one may lack entries.
//     It then only sends its log and hands over. It takes no snapshots, so its log keeps growing.
//
// It starts over (startover.go) and returns as a newcomer once all of this holds:
//
//  1. The shard has a confirmed leader, which has recently read its whole state from the disk. Damage
//     can lie unnoticed, and if all replicas have some, each may have the last copy of a pair.
//  2. A majority of that leader's voters, without this replica and without newcomers, has committed
//     the leader's log. That covers whatever this replica has acknowledged, even if it no longer
//     knows. The leader's voters are also right during a move or a split, unlike the map's.
//  3. The same goes for this node's other replicas with rows in the same table. They start over
//     together, or two nodes could each drop one and then wait for each other.
//
// The second condition is checked again after Raft has stopped. So damaged replicas of one shard
// take turns, and the shard can elect a leader throughout. With fewer than three replicas, or
// without an intact one, nothing is ever dropped.
//
// After a crash, the replica is still marked as damaged, or its drop is on record and is finished.

const (
	// repairPause is the shortest pause between two attempts to repair. The pause is random, up to
	// twice as long, because two replicas that stop at the same moment both have to try again.
	repairPause = time.Second
	// commitWait is how long followers get to learn that the leader's log is committed.
	commitWait = 4 * commitTimeout
	// verifyTimeout is how long a leader may take to read its state twice: 100 GiB at 30 MiB/s.
	verifyTimeout = 2 * time.Hour
	// verifiedFor is how long a verification counts in later attempts. Without it, a change of one
	// leader, or waiting for another replica's turn, would make all leaders read their states again.
	// The last intact replica of a shard is verified in every attempt.
	verifiedFor = 10 * time.Minute
)

// repairSource is the replica from which a damaged one can be rebuilt.
type repairSource struct {
	leader     sharding.NodeID
	lastIntact bool // whether no other replica is known to be intact and up to date
}

// Repairs returns how many damaged replicas have started over.
func (s *Set) Repairs() uint64 { return s.repairs.Load() }

// Repair makes damaged replicas start over until ctx ends. onControl runs a task in the control
// goroutine and waits for it. An error must stop the node.
func (s *Set) Repair(ctx context.Context, onControl func(context.Context, func())) error {
	for wait.For(ctx, timescale.Of(repairPause+rand.N(repairPause))) {
		for _, shard := range slices.Sorted(maps.Keys(s.All())) {
			if r := s.Get(shard); r != nil && r.Quarantined() != nil {
				if err := s.repair(ctx, r, onControl); err != nil {
					return fmt.Errorf("repair shard %d: %w", shard, err)
				}
			}
		}
		if s.cfg.Store.HasDamage() {
			if err := s.cfg.Store.PurgeDamaged(); err != nil {
				return err
			}
		}
	}
	return nil
}

// repair makes one attempt.
func (s *Set) repair(ctx context.Context, r *Replica, onControl func(context.Context, func())) error {
	r.reportDamage()
	readable := r.machine.Damage() != nil && s.cfg.Store.Recheck(ctx, r.shard) == nil
	if readable || s.restoreEntries(ctx, r) {
		var err error
		onControl(ctx, func() { err = s.reopen(r) })
		return err
	}
	shards, err := s.cfg.Store.DamagedWith(r.shard)
	if err != nil {
		return err
	}
	var group []*Replica
	for _, shard := range shards {
		other := s.Get(shard)
		if other == nil {
			r.waitFor("this node to open or drop shard %d, which shares the damaged table", shard)
			return nil
		}
		other.reportDamage()
		group = append(group, other)
	}
	sources := make([]repairSource, len(group))
	replaceable := func() bool {
		for i, member := range group {
			var missing string
			sources[i], missing = s.findSource(ctx, member)
			if missing != "" {
				r.waitFor("%s of shard %d", missing, member.shard)
				return false
			}
		}
		return true
	}
	if !replaceable() || !s.verifySources(ctx, group, sources) {
		return nil
	}
	verified := slices.Clone(sources)
	unchanged := func() bool { return replaceable() && slices.Equal(sources, verified) }
	onControl(ctx, func() {
		if unchanged() { // verifying takes long, and the shard may need this vote by now
			_, err = s.startOver(group, true, unchanged)
		}
	})
	return err
}

// reportDamage logs the replica's damage, once.
func (r *Replica) reportDamage() {
	if r.repairWaits.CompareAndSwap(nil, new("")) {
		r.logger.Error("a replica is damaged", "cause", r.Quarantined())
	}
}

// waitFor records what the replica's repair waits for.
func (r *Replica) waitFor(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	if before := r.repairWaits.Swap(&what); before == nil || *before != what {
		r.logger.Info("a repair is waiting", "for", what)
	}
}

// verifySources reports whether the leaders of a group's replicas are all intact. They read their
// states concurrently, because leaders may change meanwhile.
func (s *Set) verifySources(ctx context.Context, group []*Replica, sources []repairSource) bool {
	// One node may lead them all, and then they share its disk.
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(group))*verifyTimeout)
	defer cancel()
	errs := make([]error, len(group))
	wait.Each(slices.All(group), func(i int, r *Replica) {
		leader := sources[i].leader
		if !sources[i].lastIntact && time.Since(r.verifiedAt[leader]) < verifiedFor {
			return
		}
		r.waitFor("%s to verify its replica of shard %d", leader, r.shard)
		errs[i] = s.cfg.Peers.VerifyReplica(ctx, leader, r.shard)
		if errs[i] != nil {
			return
		}
		if r.verifiedAt == nil {
			r.verifiedAt = make(map[sharding.NodeID]time.Time)
		}
		r.verifiedAt[leader] = time.Now()
	})
	return errors.Join(errs...) == nil
}

// ServeVerify serves peer.MethodVerify.
func (s *Set) ServeVerify(ctx context.Context, request []byte) error {
	shard, err := wire.DecodeShardRequest(request)
	if err != nil {
		return err
	}
	r := s.Get(shard)
	if r == nil {
		return fmt.Errorf("no replica of shard %d here", shard)
	}
	return r.machine.Verify(ctx)
}

// findSource returns the leader from which a damaged replica can be rebuilt, or what is missing.
func (s *Set) findSource(ctx context.Context, r *Replica) (source repairSource, missing string) {
	m := s.cfg.Peers.Map()
	if m == nil || m.Group(r.shard) == nil {
		return repairSource{}, "the map"
	}
	status := s.leaderStatus(ctx, m.Group(r.shard))
	if status.Leader == "" {
		return repairSource{}, "an intact leader"
	}
	ctx, cancel := context.WithTimeout(ctx, peer.ElectionTimeout+commitWait)
	defer cancel()
	// If the leader has lost its term since, this index covers all that could still be committed.
	confirmed, err := s.cfg.Peers.ReadIndex(ctx, status.Leader, r.shard)
	if err != nil {
		return repairSource{}, "an intact leader"
	}
	last := max(status.Last, confirmed, r.machine.Position().Index)
	// A node's name also stands for a lost data directory while that is being replaced.
	voters := slices.DeleteFunc(slices.Compact(slices.Clone(status.Voters)), func(id sharding.NodeID) bool {
		return slices.Contains(status.Nonvoters, id)
	})
	for {
		if intact, damaged := r.committedBy(ctx, m, voters, last); intact > 0 && 2*(intact+damaged) > len(status.Voters) {
			return repairSource{leader: status.Leader, lastIntact: intact == 1}, ""
		}
		if !wait.For(ctx, timescale.Of(qualifyTick)) {
			return repairSource{}, "other replicas to form a majority"
		}
	}
}

// leaderStatus returns the status of a group's leader on another node, or the zero value.
func (s *Set) leaderStatus(ctx context.Context, g *sharding.Group) (leader coordinator.ShardStatus) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	nodes := g.Nodes()
	statuses := make([]coordinator.ShardStatus, len(nodes))
	wait.Each(slices.All(nodes), func(i int, id sharding.NodeID) {
		if id != s.cfg.Peers.Self().Name {
			statuses[i], _ = s.cfg.Peers.ReplicaStatus(ctx, id, g.Shard) // a silent node is no source
		}
	})
	for i := range statuses {
		if statuses[i].Role == "leader" && statuses[i].Term > leader.Term {
			leader = statuses[i]
		}
	}
	return leader
}

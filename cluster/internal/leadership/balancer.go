package leadership

import (
	"context"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/sharding"
)

// Config is what a Balancer needs from its node.
type Config struct {
	Replicas *replica.Set
	Peers    *peer.Nodes
	Members  Members
	Network  network
	Disks    disks
	Room     room
	Logger   *slog.Logger
}

// Members is what gossip knows about other nodes.
type Members interface {
	Alive(sharding.NodeID) bool
	MapEpoch(sharding.NodeID) (epoch uint64, alive bool)
}

type network interface {
	// Gone reports whether a node no longer accepts connections.
	Gone(ctx context.Context, node string) bool
	// Congested reports whether the network limits what this node can lead.
	Congested() bool
	// OnProbation reports whether a node has recently fallen silent.
	OnProbation(sharding.NodeID) bool
}

type disks interface {
	// Exhausted reports whether a node's disk is too full for it to lead.
	Exhausted(sharding.NodeID) bool
}

type room interface {
	// Paused returns why this node should leave a shard to its other replicas, or nil.
	Paused(sharding.Shard) error
}

// Balancer keeps voters and leaders where the map wants them. It moves no data.
type Balancer struct {
	cfg Config

	// Only TransferLeadership uses the fields below.
	led         map[sharding.Shard]ledShard
	churn       electionChurn
	unreachable map[raft.ServerID]time.Time // servers that may not lead yet, and when to ask them again
	// excludedSince has the time since which this node could have replaced a shard's excluded leader.
	excludedSince map[sharding.Shard]time.Time
	// evacuateAfter has the end of the pause after a shard's last failed evacuation.
	evacuateAfter map[sharding.Shard]time.Time
	// yieldAfter is the end of the pause after this node, being misaddressed, has found no successor for a shard.
	yieldAfter time.Time

	postponed  postponements
	redirected atomic.Int64 // when this node last redirected a caller to another leader, in Unix nanoseconds
	stopping   atomic.Bool
}

// Init prepares a zero Balancer, and returns it. A Balancer has no goroutines.
func (b *Balancer) Init(cfg Config) *Balancer {
	*b = Balancer{
		cfg: cfg, led: make(map[sharding.Shard]ledShard), unreachable: make(map[raft.ServerID]time.Time),
		churn: electionChurn{seen: make(map[sharding.Shard]termLeader)}, evacuateAfter: make(map[sharding.Shard]time.Time),
		postponed: postponements{shards: make(map[sharding.Shard]postponement)},
	}
	return b
}

func (b *Balancer) self() raft.ServerID { return b.cfg.Peers.Self().Server }

const (
	// minLeaderAge is how long a new leader leads before its leadership may be transferred, so that
	// a shard settles after an election.
	minLeaderAge = 2 * time.Second
	// transferPause is the pause before a failed transfer is retried: each attempt delays callers.
	transferPause = 10 * time.Second
	// checkPause is the pause before a server that may not lead yet is checked again. The control
	// goroutine waits for its answer, so only one such server is asked at a time.
	checkPause = 2 * time.Second
)

// ledShard is the control goroutine's state of a shard that this node leads.
type ledShard struct {
	since time.Time // when this node became the leader
	next  time.Time // earliest time of the next transfer
}

// TransferLeadership moves leaderships to where they belong, and waits for the transfers. Shards
// that this node has paused, or that a misaddressed or excluded node leads, come first, and all at once.
func (b *Balancer) TransferLeadership(ctx context.Context) {
	m := b.cfg.Peers.Map()
	if m == nil || b.stopping.Load() {
		return
	}
	if b.handOver(ctx, func(r *replica.Replica) bool { return b.fitness(m, b.self(), r.Shard()) == paused }) {
		return
	}
	preferred := preferredLeaders(m, b.succession(m, b.cfg.Network.Congested()), b.cfg.Peers.Health())
	b.yield(ctx, m)
	b.evacuate(ctx, m, preferred)
	b.takeOver(ctx, m)
	b.balance(ctx, m, preferred)
}

// balance transfers one shard to its preferred leader, if that server is fit, is reachable and has
// caught up, and the cluster is calm. A shard that has just been split off has none yet.
func (b *Balancer) balance(ctx context.Context, m *sharding.Map, preferred map[sharding.Shard]raft.ServerID) {
	now, replicas := time.Now(), b.cfg.Replicas.All()
	maps.DeleteFunc(b.unreachable, func(_ raft.ServerID, next time.Time) bool { return !now.Before(next) })
	for _, r := range replicas {
		b.churn.observe(now, r.Shard(), termLeader{r.State().Term, r.Leader()}, datadir.NodeOf(preferred[r.Shard()]))
	}
	for _, r := range replicas {
		state, leading := b.led[r.Shard()]
		switch {
		case !r.Leads():
			delete(b.led, r.Shard())
			continue
		case !leading:
			b.led[r.Shard()] = ledShard{since: now}
			continue
		case now.Sub(state.since) < minLeaderAge || now.Before(state.next) || !b.churn.calm(now):
			continue
		}
		want := preferred[r.Shard()]
		h := handover{reason: balancing, preferred: want, congested: b.cfg.Network.Congested()}
		if want == b.self() {
			continue
		}
		if len(b.candidates(m, r, h)) == 0 || now.Before(b.unreachable[want]) || b.awaitsSnapshot(m, r) {
			continue
		}
		if _, err := b.bestSuccessor(ctx, m, r, h); err != nil {
			b.cfg.Logger.Debug("leadership stays for now", "shard", r.Shard(), "to", want, "because", err)
			b.unreachable[want] = time.Now().Add(checkPause)
			return
		}
		b.led[r.Shard()] = ledShard{since: state.since, next: now.Add(transferPause)}
		if !b.transfer(ctx, r, want) {
			b.churn.note(time.Now())
		}
		return
	}
}

// transfer moves the leadership of a shard to another server, and reports whether it has succeeded.
func (b *Balancer) transfer(ctx context.Context, r *replica.Replica, to raft.ServerID) bool {
	began := time.Now()
	if err := r.HandOver(ctx, to); err != nil {
		b.cfg.Logger.Info("leadership not transferred", "shard", r.Shard(), "to", to, "error", err)
		return false
	}
	b.cfg.Logger.Info("leadership transferred", "shard", r.Shard(), "to", to, "took", time.Since(began).Round(time.Millisecond))
	return true
}

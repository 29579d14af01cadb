package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Damage can lie unnoticed. So before data is deleted without a copy in its place, a replica that
// stays reads its whole state from the disk.

const (
	// verifyTimeout is how long a replica may take to read its state twice: 1 TiB at 50 MiB/s.
	verifyTimeout = 12 * time.Hour
	// verifiedFor is how long a verification counts. Without it, every attempt that has to be repeated
	// would read the state again.
	verifiedFor = 10 * time.Minute
)

// verifications remembers which nodes have verified their replicas of one shard.
type verifications struct {
	at         sync.Map    // a time.Time for each sharding.NodeID
	ownRunning atomic.Bool // set while this replica verifies itself
}

func (v *verifications) recent(node sharding.NodeID) bool {
	at, ok := v.at.Load(node)
	return ok && time.Since(at.(time.Time)) < verifiedFor
}

// verify makes a node, which may be this one, read its replica of the shard.
func (r *Replica) verify(ctx context.Context, node sharding.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	err := r.cfg.Peers.VerifyReplica(ctx, node, r.shard)
	if err == nil {
		r.verified.at.Store(node, time.Now())
	}
	return err
}

// repairSource is the replica from which a damaged one can be rebuilt.
type repairSource struct {
	node       sharding.NodeID
	lastIntact bool // whether no other replica is known to be intact and up to date
}

// mayDelete reports whether the sources of a group's replicas are intact, and the damage remains. The
// sources read their states concurrently, because leaders may change meanwhile.
func (p *repair) mayDelete(ctx context.Context, group []*Replica, sources []repairSource) bool {
	began, errs := time.Now(), make([]error, len(group))
	wait.Each(slices.All(group), func(i int, r *Replica) {
		if source := sources[i]; source.lastIntact || !r.verified.recent(source.node) {
			r.waitFor("%s to verify its replica of shard %d", source.node, r.shard)
			errs[i] = r.verify(ctx, source.node)
		}
	})
	if errors.Join(errs...) != nil {
		return false
	}
	if !p.stillDamaged(ctx) {
		p.backOff(time.Since(began))
		return false
	}
	return true
}

// stillDamaged is the last check before data is deleted without a copy. Verifying a source takes
// long, and the damage may have passed meanwhile.
func (p *repair) stillDamaged(ctx context.Context) bool {
	if p.replica.condition().stateDamage == nil {
		return true // its log is damaged
	}
	diskWorks := p.set.cfg.Store.ReadsSomeTable() // first, or an outage that ends in between would pass for a bad sector
	outcome := p.recheck(ctx)
	return outcome == damageStays || outcome == unreadable && diskWorks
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

// mayRemove reports whether the leader may remove a server now. While a voter is damaged, an intact
// one may have the last good copy, so the leader first verifies its own. It does not wait for the
// repair, which may never end on a failing disk.
func (r *Replica) mayRemove(ctx context.Context, server raft.ServerID) bool {
	self := r.cfg.Peers.Self().Name
	if r.verified.recent(self) || !r.intactBesideDamage(ctx, server) {
		return true
	}
	r.startOnce(&r.verified.ownRunning, func(ctx context.Context) {
		_ = r.verify(ctx, self) // damage makes this replica step down
	})
	return false
}

// intactBesideDamage reports whether a server is an intact voter while another voter is damaged.
func (r *Replica) intactBesideDamage(ctx context.Context, server raft.ServerID) bool {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout/4) // a dead server must leave time to remove it
	defer cancel()
	voters := r.Voters()
	var intact, damage bool
	for i, p := range r.progressOf(ctx, voters) {
		if p != nil {
			intact = intact || voters[i] == server && !p.Damaged
			damage = damage || p.Damaged
		}
	}
	return intact && damage
}

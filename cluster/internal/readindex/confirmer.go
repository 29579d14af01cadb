package readindex

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/host/uptime"
	"github.com/manykv/manykv/kv"
)

// Confirmer confirms reads for all shards that this node leads. One message to a peer serves all shards
// and waiting reads together.
type Confirmer struct {
	// Exchange lets followers get read indexes in one round trip. It may be nil, and must not change after the first read.
	Exchange Exchange
	// Slow reports whether a peer is much slower than the others. It may be nil, must not block, and
	// must not change after the first read.
	Slow func(raft.ServerID) bool
	// NetworkRoundTrip returns the shortest round trip of packets to a peer, or 0 if it is unknown. It may be nil, and
	// must not change after the first read.
	NetworkRoundTrip func(raft.ServerID) time.Duration

	self raft.ServerID
	// call sends checks to a peer and returns one answer for each.
	call func(ctx context.Context, peer raft.ServerID, checks []TermCheck) ([]TermAnswer, error)
	// clock keeps running while the system is suspended. nil: there is no such clock, so there are
	// no leases.
	clock func() time.Duration

	ctx  context.Context
	stop context.CancelFunc
	all  sync.WaitGroup

	mu    sync.Mutex     // guards the fields below
	spare []Confirmation // see newConfirmation
	peers map[raft.ServerID]*peerQueue
	count Stats
	pass  uint64 // numbers the passes of BeginRead over a list of replicas
}

// Stats holds counts since the start.
type Stats struct {
	Reads         uint64
	Leased        uint64 // reads that a lease answered
	Confirmations uint64
	Failed        uint64 // confirmations without a majority
	Messages      uint64 // sent to peers
}

// Stats returns the counts since the start.
func (c *Confirmer) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count
}

// New returns the confirmer of a server. call sends checks to a peer and returns one answer for
// each.
func New(self raft.ServerID, call func(context.Context, raft.ServerID, []TermCheck) ([]TermAnswer, error)) *Confirmer {
	ctx, stop := context.WithCancel(context.Background())
	c := &Confirmer{self: self, call: call, ctx: ctx, stop: stop, peers: make(map[raft.ServerID]*peerQueue)}
	if runtime.GOOS == "linux" { // leases are tested only there
		c.clock = uptime.System().Now
	}
	return c
}

// UseClock measures leases with the uptime of a simulated machine. Call it before the first read.
func (c *Confirmer) UseClock(clock uptime.Clock) { c.clock = clock.Now }

// Close ends the goroutines of the peers. Pending confirmations fail.
func (c *Confirmer) Close() {
	c.stop()
	c.all.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		for _, k := range slices.Concat(p.waiting, p.following) {
			c.end(k, peer.ErrUnconfirmed)
		}
	}
}

// Begin joins or starts a confirmation for a read that has just arrived.
func (c *Confirmer) Begin(r Leader, level kv.Level) *Confirmation {
	return c.BeginAll([]Leader{r}, level)[0]
}

// BeginAll is Begin for a read of several shards; it skips nil leaders. No message is built meanwhile,
// so one round trip confirms them all.
func (c *Confirmer) BeginAll(leaders []Leader, level kv.Level) []*Confirmation {
	return c.BeginRead(leaders, nil, level)
}

// BeginRead is BeginAll for a read that this node also serves as a follower. Each place has a leader, a follower or
// neither. A follower's confirmation is nil, or ends with ErrAskLeader, if its leader has to confirm the read.
// A replica may have many places, which then share a confirmation.
func (c *Confirmer) BeginRead(leaders, followers []Leader, level kv.Level) []*Confirmation {
	begun := make([]*Confirmation, len(leaders))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pass++
	for i, r := range followers {
		if r == nil {
			continue
		}
		if first := c.firstPlace(r, i); first < i {
			begun[i] = begun[first]
		} else {
			begun[i] = c.follow(r)
		}
	}
	c.pass++
	for i, r := range leaders {
		if r == nil {
			continue
		}
		switch first := c.firstPlace(r, i); {
		case first < i:
			begun[i] = begun[first]
		case level == kv.Lease && c.clock != nil:
			begun[i] = c.startLease(r)
		default:
			begun[i] = c.start(r, false)
		}
		c.count.Reads++
		if begun[i].leased {
			c.count.Leased++
		}
	}
	return begun
}

// firstPlace returns the place at which the current pass first met a replica. The caller holds mu.
func (c *Confirmer) firstPlace(r Leader, place int) int {
	p := r.Promises()
	if p.pass != c.pass {
		p.pass, p.firstPlace = c.pass, place
	}
	return p.firstPlace
}

// start joins or starts a confirmation, with promises if a lease is wanted. The caller holds mu.
func (c *Confirmer) start(r Leader, lease bool) *Confirmation {
	p := r.Promises()
	lease = lease && p.ending == 0
	if lease {
		p.asked = c.clock()
	}
	if k := p.open; k != nil {
		if lease && !k.promise {
			k.promise, k.since = true, p.asked
		}
		return k
	}
	c.count.Confirmations++
	k := c.newConfirmation(r)
	k.promise, k.since = lease, p.asked
	if !r.State().Leading || c.ctx.Err() != nil {
		c.end(k, peer.ErrNotLeader)
		return k
	}
	k.voters = r.Voters()
	k.need = len(k.voters)/2 + 1
	c.enqueue(k)
	switch {
	case k.need > k.left: // too few peers: the configuration is unknown
		c.end(k, peer.ErrUnconfirmed)
	case k.need == 0: // the only voter
		if c.seal(k) {
			c.end(k, nil)
		}
	default:
		p.open = k
	}
	return k
}

// enqueue gives a confirmation to the queues of its voters. The caller holds mu.
func (c *Confirmer) enqueue(k *Confirmation) {
	for _, id := range k.voters {
		if id == c.self {
			k.need-- // seal adds this node's own vote
			continue
		}
		q := c.queue(id)
		q.waiting = append(q.waiting, k)
		if len(q.waiting) == 1 {
			q.signal.Raise()
		}
		k.left++
	}
	if k.promise || c.needsStandby(k) {
		c.wakeStandbys(k)
	}
}

// newConfirmation allocates many confirmations at a time, since a read needs one for each shard. The
// caller holds mu.
func (c *Confirmer) newConfirmation(r Leader) *Confirmation {
	if len(c.spare) == 0 {
		c.spare = make([]Confirmation, 128)
	}
	k := &c.spare[0]
	c.spare = c.spare[1:]
	k.c = c
	k.r = r
	return k
}

// seal closes a confirmation to further reads and takes the read index: after all its reads have
// arrived, and before any message for it is built. This node's own vote is that it leads in that
// term now. The voters that are asked must be those of the newest configuration: a majority of an
// older one proves nothing.
func (c *Confirmer) seal(k *Confirmation) bool {
	k.sealed = true
	k.r.Promises().open = nil
	at := k.r.State()
	switch {
	case !at.Leading:
		c.end(k, peer.ErrNotLeader)
	case at.LeadTerm != at.Term:
		c.end(k, peer.ErrNotReady)
	case !slices.Equal(k.voters, k.r.Voters()):
		c.end(k, peer.ErrUnconfirmed)
	default:
		k.term, k.index = at.Term, at.Commit
		return true
	}
	return false
}

// end finishes a confirmation once.
func (c *Confirmer) end(k *Confirmation, err error) {
	if k.ended.Load() {
		return
	}
	k.err = err
	if err != nil && k.voters != nil || errors.Is(err, peer.ErrNotLeader) { // not a follower's request
		c.count.Failed++
	}
	switch p := k.r.Promises(); k {
	case p.open:
		p.open = nil
	case p.following:
		p.following = nil
	}
	k.ended.Store(true)
	if k.done != nil {
		close(k.done)
	}
}

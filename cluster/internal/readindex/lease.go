package readindex

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/transport/raftnet"
)

// A leader with a lease answers reads at the level kv.Lease without asking others. It has a lease
// while a majority of the voters, including itself, has promised to elect no other leader. Peers
// give these promises with the confirmations that such reads request (raftnet.Group.Promise).
//
// Why that is safe: another leader needs the vote of a server that has promised, or of this one. A
// server that has promised grants no vote until its promise ends. It counts that time from when it
// was asked, while this server counts only nine tenths of it, from before it asked. If this server
// itself grants a vote, its term changes, which every read checks after it has taken its index.
//
// Unlike confirmations, leases rely on clocks: no clock may run a tenth faster than another.
// Suspending a system is safe, since the leader's clock keeps running meanwhile.

// leaseTime is how long a leader relies on a promise, counted from before it asked for the promise.
const leaseTime = raftnet.PromiseTime * 9 / 10

// renewAfter is the age at which a lease in use is renewed, so that no read has to wait for the
// renewal.
const renewAfter = leaseTime / 2

// Promises holds what the voters of one shard have promised its leader. Guarded by Confirmer.mu.
type Promises struct {
	term   uint64
	voters []raft.ServerID
	until  map[raft.ServerID]time.Duration // by Confirmer.clock
	asked  time.Duration                   // when a lease was last requested
	given  time.Time                       // when the newest promise arrived
	ending int                             // leadership transfers in progress, during which no promises are requested

	open      *Confirmation // the one that further reads of the shard may join; nil if there is none
	following *Confirmation // the same for a follower (follower.go)
	paired    bool          // the follower's term was enough last time, so it need not look up the voters again

	// These find repetitions of the replica without a map.
	pass       uint64 // the last Confirmer.pass that met it
	firstPlace int    // its first place in that pass
	lastCheck  int    // the index of its last check in any message
}

// startLease is start for a read that a lease may serve. The caller holds mu.
func (c *Confirmer) startLease(r Leader) *Confirmation {
	index, ok := c.leased(r)
	if !ok {
		return c.start(r, true)
	}
	if c.clock()-r.Promises().asked >= renewAfter {
		c.start(r, true)
	}
	k := c.newConfirmation(r)
	k.index, k.leased = index, true
	k.ended.Store(true)
	return k
}

// leased returns the read index, and whether the leader has a lease for it. It takes the index
// first and then checks the conditions. The caller holds mu.
func (c *Confirmer) leased(r Leader) (index uint64, ok bool) {
	at, p := r.State(), r.Promises()
	now := c.clock()
	ok = p.ending == 0 && at.Leading && at.LeadTerm == at.Term && at.Term == p.term && slices.Equal(p.voters, r.Voters()) &&
		now < p.end(c.self)
	return at.Commit, ok
}

// end returns the time until which a majority has promised.
func (p *Promises) end(self raft.ServerID) time.Duration {
	ends := make([]time.Duration, 0, len(p.voters))
	for _, id := range p.voters {
		if id != self {
			ends = append(ends, p.until[id])
		}
	}
	slices.Sort(ends)
	own := len(p.voters) - len(ends) // this server's vote, unless it is being removed
	need := len(p.voters)/2 + 1 - own
	if need > len(ends) || need == 0 {
		return 0
	}
	return ends[len(ends)-need]
}

// note records a promise that came with a confirmation.
func (p *Promises) note(k *Confirmation, from raft.ServerID) {
	if k.term < p.term {
		return
	}
	if p.term != k.term || !slices.Equal(p.voters, k.voters) {
		p.term = k.term
		p.voters = k.voters
		p.until = make(map[raft.ServerID]time.Duration)
	}
	p.until[from] = max(p.until[from], k.since+leaseTime)
	p.given = time.Now()
}

// EndLease stops requests for promises until resume is called, and returns when the existing
// promises have expired. Otherwise a leadership transfer would wait for them, and writes would be
// refused meanwhile.
func (c *Confirmer) EndLease(ctx context.Context, r Leader) (resume func()) {
	c.mu.Lock()
	p := r.Promises()
	p.ending++
	left := time.Until(p.given.Add(raftnet.PromiseTime))
	c.mu.Unlock()
	if left > 0 {
		wait.For(ctx, left)
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		p.ending--
	}
}

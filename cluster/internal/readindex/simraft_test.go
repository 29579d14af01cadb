package readindex

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/sharding"
)

// simGroup is a Raft group in virtual time: terms, votes and logs as in the paper, on nodes that
// are paused, over a network that delays, loses and reorders messages. It is correct, but as
// unhelpful as allowed: a leader knows nothing about leases, and steps down only when it sees a
// later term.
type simGroup struct {
	seed *sim.Seed
	all  sync.WaitGroup // every goroutine

	distance    time.Duration // the shortest round trip of every link
	overlapping atomic.Int64  // counts messages of confirmers that were sent before an earlier one was answered

	mu        sync.Mutex // guards the fields below and the peers; never held while waiting
	peers     []*simPeer
	links     map[[2]int]*rand.Rand
	cut       map[[2]int]bool // links on which messages are lost
	ended     bool
	committed []simEntry // everything that any peer ever considered committed
	broken    error      // a contradiction in it: the model is wrong
}

// simEntry is an entry of a log. Its index is its position, beginning with 1.
type simEntry struct {
	term uint64
	lead bool // announces the term
}

// simPeer is one node's replica, and a Leader for its confirmer.
type simPeer struct {
	group   *simGroup
	place   int
	id      raft.ServerID
	confirm *Confirmer

	// Guarded by group.mu.
	asleep   chan struct{} // set while it is paused; closed when it resumes
	term     uint64
	voted    int // the candidate that got the vote in term; -1: none
	leading  bool
	leader   int // the known leader; -1: none
	heard    time.Time
	log      []simEntry
	commit   uint64
	applied  uint64
	leadTerm uint64
	moved    chan struct{} // closed when applied, term or leading changes
	votes    map[int]bool
	match    map[int]uint64

	promises Promises  // guarded by confirm.mu
	rate     float64   // speed of its clock
	promise  time.Time // it takes part in no election before this; guarded by group.mu
}

const (
	// simBeat is how often a leader sends its log, and simElectionTimeout how long the others wait for
	// that: about as many beats as in the real system.
	simBeat            = 80 * time.Millisecond
	simElectionTimeout = time.Second
)

func newSimGroup(s *sim.Seed, size int) *simGroup {
	g := &simGroup{seed: s, links: make(map[[2]int]*rand.Rand), cut: make(map[[2]int]bool)}
	if s.N/6%4 == 3 { // for all sizes and levels of reads
		g.distance = 30 * time.Millisecond
	}
	for i := range size {
		p := &simPeer{group: g, place: i, id: raft.ServerID(rune('a' + i)), voted: -1, leader: -1, moved: make(chan struct{})}
		p.confirm = New(p.id, p.call)
		p.confirm.Exchange = p.exchange
		p.confirm.NetworkRoundTrip = func(raft.ServerID) time.Duration { return g.distance }
		p.rate = 0.95 + 0.1*s.Source("clock "+string(p.id)).Float64()
		began := time.Now()
		p.confirm.clock = func() time.Duration { return time.Duration(p.rate * float64(time.Since(began))) }
		g.peers = append(g.peers, p)
		for j := range size {
			g.links[[2]int{i, j}] = s.Source(fmt.Sprintf("link %d to %d", i, j))
		}
	}
	return g
}

// run runs the peers' timers until end.
func (g *simGroup) run() {
	for _, p := range g.peers {
		rng := g.seed.Source("timer " + string(p.id))
		g.all.Go(func() {
			for p.awake() {
				time.Sleep(simBeat/2 + rand64(rng, simBeat))
				p.tick(rng)
			}
		})
	}
}

// rand64 draws a duration below most.
func rand64(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit)))
}

// end wakes all peers and waits until all goroutines have ended.
func (g *simGroup) end() {
	g.mu.Lock()
	g.ended = true
	for _, p := range g.peers {
		p.wake()
		p.changed()
	}
	g.mu.Unlock()
	for _, p := range g.peers {
		p.confirm.Close()
	}
	g.all.Wait()
}

// late draws the delay of a message on a link. It returns false if the message is lost. Most
// messages are fast; a few arrive after everybody has stopped waiting for them.
func (g *simGroup) late(from, to int) (time.Duration, bool) {
	rng := g.links[[2]int{from, to}]
	lost := rng.IntN(50) == 0
	var d time.Duration
	switch kind := rng.IntN(100); {
	case kind < 85:
		d = 50*time.Microsecond + rand64(rng, 2*time.Millisecond)
	case kind < 97:
		d = rand64(rng, 300*time.Millisecond)
	default:
		d = rand64(rng, 3*time.Second)
	}
	return g.distance/2 + d, !lost && !g.cut[[2]int{from, to}]
}

// send calls arrive, with mu held, when a message has arrived and its receiver is awake. The caller
// holds mu.
func (g *simGroup) send(from, to *simPeer, arrive func()) {
	d, ok := g.late(from.place, to.place)
	if !ok {
		return
	}
	to.later(d, arrive)
}

// later calls do after a while, with mu held, when the peer is awake.
func (p *simPeer) later(wait time.Duration, do func()) {
	p.group.all.Go(func() {
		time.Sleep(wait)
		if !p.awake() {
			return
		}
		p.group.mu.Lock()
		defer p.group.mu.Unlock()
		if !p.group.ended {
			do()
		}
	})
}

// awake waits while the peer is paused. It returns false at the end of the simulation. Waiting
// goroutines resume in random order.
func (p *simPeer) awake() bool {
	const spread = 2 * time.Millisecond
	for {
		p.group.mu.Lock()
		asleep, ended := p.asleep, p.group.ended
		var after time.Duration
		if asleep != nil {
			after = rand64(p.group.links[[2]int{p.place, p.place}], spread)
		}
		p.group.mu.Unlock()
		if ended || asleep == nil {
			return !ended
		}
		<-asleep
		time.Sleep(after)
	}
}

// pause stops a peer; a second pause does nothing.
func (p *simPeer) pause() {
	if p.asleep == nil {
		p.asleep = make(chan struct{})
	}
}

func (p *simPeer) wake() {
	if p.asleep != nil {
		close(p.asleep)
		p.asleep = nil
	}
}

// changed wakes those that wait for the peer to change.
func (p *simPeer) changed() {
	close(p.moved)
	p.moved = make(chan struct{})
}

// tick sends a leader's log, or makes a peer without a leader stand for election.
func (p *simPeer) tick(rng *rand.Rand) {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	switch {
	case p.group.ended || p.asleep != nil:
	case p.leading:
		p.spread()
	case time.Since(p.heard) > simElectionTimeout+rand64(rng, simElectionTimeout):
		p.stand()
	}
}

// follow adopts a later term.
func (p *simPeer) follow(term uint64) {
	if term <= p.term {
		return
	}
	p.term = term
	p.voted = -1
	p.leading = false
	p.leader = -1
	p.changed()
}

// stand asks for votes in a new term.
func (p *simPeer) stand() {
	p.follow(p.term + 1)
	p.voted = p.place
	p.votes = map[int]bool{p.place: true}
	p.heard = time.Now()
	p.group.seed.Note("%s stands in term %d", p.id, p.term)
	term, last := p.term, p.last()
	for _, q := range p.group.peers {
		if q == p {
			continue
		}
		vote := func() {
			q.follow(term)
			if q.term != term || q.voted >= 0 && q.voted != p.place || !last.atLeast(q.last()) {
				return
			}
			q.voted, q.heard = p.place, time.Now()
			p.group.send(q, p, func() { p.elected(term, q.place) })
		}
		p.whenFree(func() { p.group.send(p, q, func() { q.whenFree(vote) }) })
	}
}

// logEnd describes the end of a candidate's log.
type logEnd struct {
	term  uint64
	index int
}

func (p *simPeer) last() logEnd {
	if len(p.log) == 0 {
		return logEnd{}
	}
	return logEnd{p.log[len(p.log)-1].term, len(p.log)}
}

func (e logEnd) atLeast(o logEnd) bool {
	return e.term > o.term || e.term == o.term && e.index >= o.index
}

// elected counts a vote.
func (p *simPeer) elected(term uint64, voter int) {
	if p.term != term || p.leading {
		return
	}
	p.votes[voter] = true
	if len(p.votes) <= len(p.group.peers)/2 {
		return
	}
	p.group.seed.Note("%s leads in term %d", p.id, p.term)
	p.leading = true
	p.leader = p.place
	p.match = make(map[int]uint64)
	p.changed()
	p.propose(simEntry{term: term, lead: true})
}

// propose appends an entry and returns its index.
func (p *simPeer) propose(e simEntry) uint64 {
	p.log = append(p.log, e)
	p.spread()
	return uint64(len(p.log))
}

// spread sends the whole log to all peers.
func (p *simPeer) spread() {
	term := p.term
	entries := slices.Clone(p.log)
	commit := p.commit
	for _, q := range p.group.peers {
		if q == p {
			continue
		}
		p.group.send(p, q, func() {
			q.follow(term)
			if q.term != term {
				p.group.send(q, p, func() { p.follow(q.term) })
				return
			}
			q.leader, q.heard = p.place, time.Now()
			q.accept(entries)
			q.learn(min(commit, uint64(len(entries))))
			p.group.send(q, p, func() { p.acknowledged(term, q.place, uint64(len(entries))) })
		})
	}
}

// accept replaces the entries that differ from the leader's; an old message removes nothing.
func (p *simPeer) accept(entries []simEntry) {
	for i, e := range entries {
		if i < len(p.log) && p.log[i].term == e.term {
			continue
		}
		p.log = append(slices.Clip(p.log[:i]), entries[i:]...)
		return
	}
}

// acknowledged counts a follower's answer.
func (p *simPeer) acknowledged(term uint64, from int, index uint64) {
	if p.term != term || !p.leading {
		return
	}
	p.match[from] = max(p.match[from], index)
	all := []uint64{uint64(len(p.log))}
	for _, q := range p.group.peers {
		if q != p {
			all = append(all, p.match[q.place])
		}
	}
	slices.Sort(all)
	if n := all[(len(all)-1)/2]; n > 0 && p.log[n-1].term == p.term {
		p.learn(n)
	}
}

// learn advances the commit index; the machine applies the entries a moment later.
func (p *simPeer) learn(commit uint64) {
	if commit <= p.commit {
		return
	}
	p.commit = commit
	p.group.agree(p.log[:commit])
	rng := p.group.links[[2]int{p.place, p.place}]
	lag := rand64(rng, time.Millisecond)
	if rng.IntN(20) == 0 {
		lag = rand64(rng, 200*time.Millisecond)
	}
	p.later(lag, func() {
		for p.applied < commit {
			p.applied++
			if e := p.log[p.applied-1]; e.lead {
				p.leadTerm = e.term
			}
		}
		p.changed()
	})
}

// agree records what is committed. If two peers differ, this model is wrong.
func (g *simGroup) agree(log []simEntry) {
	n := min(len(log), len(g.committed))
	if !slices.Equal(log[:n], g.committed[:n]) && g.broken == nil {
		g.broken = fmt.Errorf("two peers have different entries among the first %d that are committed", n)
	}
	if len(log) > len(g.committed) {
		g.committed = slices.Clone(log)
	}
}

// The methods of Leader.

func (p *simPeer) Shard() sharding.Shard { return 1 }

func (p *simPeer) Promises() *Promises { return &p.promises }

func (p *simPeer) State() State {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	s := State{Leading: p.leading, Term: p.term, LeadTerm: p.leadTerm, Commit: p.commit}
	if p.leader >= 0 {
		s.Leader = p.group.peers[p.leader].id
	}
	return s
}

// Committed commits up to an entry that the log has from that term's leader, so that a wrong index shows as a contradiction.
func (p *simPeer) Committed(term, index uint64) {
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	if !p.group.ended && p.term == term && index <= uint64(len(p.log)) && p.log[index-1].term == term {
		p.learn(index)
	}
}

func (p *simPeer) Voters() (all []raft.ServerID) {
	for _, q := range p.group.peers {
		all = append(all, q.id)
	}
	return all
}

package readindex

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/raftnet"
)

const (
	simReadTime = 10 * time.Second // virtual time
	simReaders  = 4
	simWriters  = 2
)

var errSimLost = errors.New("the message or its answer was lost")

// countOverlap notes whether the message that this node is about to send overlaps another.
func (p *simPeer) countOverlap(to raft.ServerID) {
	p.confirm.mu.Lock()
	defer p.confirm.mu.Unlock()
	if p.confirm.peers[to].inFlight > 1 {
		p.group.overlapping.Add(1)
	}
}

// call sends the confirmer's message to a peer. When this node resumes after a pause, it finds both
// the answer and the end of ctx.
func (p *simPeer) call(ctx context.Context, to raft.ServerID, checks []TermCheck) ([]TermAnswer, error) {
	if !p.awake() {
		return nil, errSimLost
	}
	p.countOverlap(to)
	q := p.group.peers[to[0]-'a']
	answer := make(chan []TermAnswer, 1)
	p.group.mu.Lock()
	p.group.send(p, q, func() {
		yes := make([]TermAnswer, len(checks))
		for i, a := range checks {
			yes[i] = q.checkTerm(a)
		}
		p.group.send(q, p, func() { answer <- yes })
	})
	p.group.mu.Unlock()
	select {
	case yes := <-answer:
		return yes, nil
	case <-ctx.Done():
	}
	p.awake()
	select {
	case yes := <-answer:
		return yes, nil
	default:
		return nil, errSimLost
	}
}

// exchange sends the confirmer's message with this node's terms as a follower.
func (p *simPeer) exchange(ctx context.Context, to raft.ServerID, checks, terms []TermCheck) ([]TermAnswer, []uint64, error) {
	if !p.awake() {
		return nil, nil, errSimLost
	}
	p.countOverlap(to)
	q, answered := p.group.peers[to[0]-'a'], make(chan struct{})
	answers, indexes := make([]TermAnswer, len(checks)), make([]uint64, len(terms))
	p.group.mu.Lock()
	p.group.send(p, q, func() {
		for i, a := range checks {
			answers[i] = q.checkTerm(a)
		}
		p.group.all.Go(func() {
			for i, t := range terms {
				indexes[i] = IndexFor(q, q.id, p.id, t.Term)
			}
			p.group.mu.Lock()
			defer p.group.mu.Unlock()
			p.group.send(q, p, func() { close(answered) })
		})
	})
	p.group.mu.Unlock()
	select {
	case <-answered:
	case <-ctx.Done():
		p.awake()
	}
	select {
	case <-answered:
		return answers, indexes, nil
	default:
		return nil, nil, errSimLost
	}
}

// followerIndex gets a read index from the leader: in one round trip if possible.
func (p *simPeer) followerIndex(ctx context.Context, leader *simPeer) (uint64, error) {
	if k := p.confirm.BeginRead([]Leader{nil}, []Leader{p}, kv.Linearizable)[0]; k != nil {
		if index, err := k.Wait(ctx); !errors.Is(err, ErrAskLeader) {
			return index, err
		}
	}
	return p.askLeader(ctx, leader)
}

// readIndex confirms a read on this node, which must lead, or uses its lease.
func (p *simPeer) readIndex(ctx context.Context) (uint64, error) {
	level := kv.Linearizable
	if p.group.seed.N%2 == 1 { // for all reads, because an unused lease ends
		level = kv.Lease
	}
	index, err := p.confirm.Begin(p, level).Wait(ctx)
	if !p.awake() {
		return 0, errSimLost
	}
	return index, err
}

// read reads on this node, as serveReads does: with its own confirmation if it leads, else with the
// leader's. It returns the last entry whose effect it saw.
func (p *simPeer) read(ctx context.Context) (seen uint64, err error) {
	var index uint64
	p.group.mu.Lock()
	leading, leader := p.leading, p.leader
	p.group.mu.Unlock()
	switch {
	case leading:
		index, err = p.readIndex(ctx)
	case leader >= 0:
		index, err = p.followerIndex(ctx, p.group.peers[leader])
	default:
		err = peer.ErrNotLeader
	}
	if err != nil {
		return 0, err
	}
	return p.appliedAt(ctx, index)
}

// askLeader gets a read index from another node.
func (p *simPeer) askLeader(ctx context.Context, leader *simPeer) (uint64, error) {
	type readIndex struct {
		index uint64
		err   error
	}
	answer := make(chan readIndex, 1)
	p.group.mu.Lock()
	p.group.send(p, leader, func() {
		p.group.all.Go(func() {
			index, err := leader.readIndex(ctx)
			p.group.mu.Lock()
			defer p.group.mu.Unlock()
			p.group.send(leader, p, func() { answer <- readIndex{index, err} })
		})
	})
	p.group.mu.Unlock()
	select {
	case a := <-answer:
		return a.index, a.err
	case <-ctx.Done():
		return 0, errSimLost
	}
}

// appliedAt waits until the machine has applied index and returns the last applied entry.
func (p *simPeer) appliedAt(ctx context.Context, index uint64) (uint64, error) {
	for p.awake() {
		p.group.mu.Lock()
		applied, moved := p.applied, p.moved
		p.group.mu.Unlock()
		if applied >= index {
			return applied, nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	return 0, errSimLost
}

// write proposes an entry on this node, if it leads, and waits until it is applied
// there in the same term. It returns the entry's index.
func (p *simPeer) write(ctx context.Context) (uint64, error) {
	p.group.mu.Lock()
	term := p.term
	leading := p.leading
	index := uint64(0)
	if leading {
		index = p.propose(simEntry{term: term})
	}
	p.group.mu.Unlock()
	if !leading {
		return 0, peer.ErrNotLeader
	}
	if _, err := p.appliedAt(ctx, index); err != nil {
		return 0, err
	}
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	if p.log[index-1].term != term {
		return 0, peer.ErrNotLeader
	}
	return index, nil
}

// simHistory checks what clients see: a read that begins after a write was acknowledged, or after
// another read ended, must see at least as much.
type simHistory struct {
	group  *simGroup
	mu     sync.Mutex // guards the fields below
	floor  uint64
	reads  int
	writes int
	stale  error
}

// client sends requests to random nodes until the simulation ends.
func (h *simHistory) client(name string, write bool) {
	rng := h.group.seed.Source(name)
	timeouts := []time.Duration{50 * time.Millisecond, peer.ConfirmTimeout, 3 * time.Second}
	for began := time.Now(); time.Since(began) < simReadTime; {
		time.Sleep(rand64(rng, 60*time.Millisecond))
		p := h.group.peers[rng.IntN(len(h.group.peers))]
		there, back := rand64(rng, time.Millisecond), rand64(rng, time.Millisecond)
		h.mu.Lock()
		floor := h.floor
		h.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), timeouts[rng.IntN(len(timeouts))])
		time.Sleep(there)
		if p.awake() {
			var index uint64
			var err error
			if write {
				index, err = p.write(ctx)
			} else {
				index, err = p.read(ctx)
			}
			time.Sleep(back)
			if err == nil {
				h.saw(name, p, write, floor, index)
			}
		}
		cancel()
	}
}

func (h *simHistory) saw(name string, p *simPeer, write bool, floor, index uint64) {
	h.group.seed.Note("%s: %s up to entry %d, at least %d", name, p.id, index, floor)
	h.mu.Lock()
	defer h.mu.Unlock()
	if write {
		h.writes++
	} else {
		h.reads++
	}
	if !write && index < floor && h.stale == nil {
		h.stale = fmt.Errorf("%s read on %s up to entry %d, and before it began up to %d were acknowledged or read", name, p.id, index, floor)
	}
	h.floor = max(h.floor, index)
}

// disturb pauses nodes, makes others stand for election, and cuts links until the simulation ends.
func (g *simGroup) disturb() {
	rng := g.seed.Source("disturb")
	for began := time.Now(); time.Since(began) < simReadTime; time.Sleep(rand64(rng, 700*time.Millisecond)) {
		length := []time.Duration{100 * time.Millisecond, peer.ConfirmTimeout, 3 * time.Second}[rng.IntN(3)]
		length, wait := rand64(rng, length), rand64(rng, 50*time.Millisecond)
		g.mu.Lock()
		p := g.peers[rng.IntN(len(g.peers))]
		other := g.peers[(p.place+1+rng.IntN(len(g.peers)-1))%len(g.peers)]
		kind := rng.IntN(4)
		if kind == 0 { // the current leader, or a former one
			for _, q := range g.peers {
				if q.leading {
					p = q
				}
			}
		}
		link := [2]int{p.place, other.place}
		switch kind {
		case 0, 1:
			g.seed.Note("%s is paused for %v", p.id, length)
			p.pause()
		case 2:
			g.seed.Note("%s hears nothing of %s for %v", other.id, p.id, length)
			g.cut[link] = true
		}
		g.mu.Unlock()
		g.all.Go(func() {
			time.Sleep(wait)
			g.mu.Lock()
			if kind != 2 && other != p && other.asleep == nil && !other.leading && !g.ended {
				other.stand()
			}
			g.mu.Unlock()
			time.Sleep(length)
			g.mu.Lock()
			defer g.mu.Unlock()
			switch kind {
			case 0, 1:
				p.wake()
			case 2:
				delete(g.cut, link)
			}
		})
	}
}

// A read sees everything acknowledged before it began, whatever is paused, late or lost, and
// whichever leader is elected meanwhile.
func TestSimReads(t *testing.T) {
	testkit.SkipIfShort(t)
	reads := 0
	writes := 0
	terms := uint64(0)
	overlapping := int64(0)
	sim.Run(t, 200, nil, func(t *testing.T, s *sim.Seed) {
		synctest.Test(t, func(t *testing.T) {
			s.Begin()
			g := newSimGroup(s, []int{3, 3, 5}[s.N%3])
			h := &simHistory{group: g}
			var clients sync.WaitGroup
			g.run()
			readers := simReaders
			if g.distance > 0 {
				readers *= 4 // so that messages overlap
			}
			for i := range readers {
				clients.Go(func() { h.client(fmt.Sprint("reader ", i), false) })
			}
			for i := range simWriters {
				clients.Go(func() { h.client(fmt.Sprint("writer ", i), true) })
			}
			clients.Go(g.disturb)
			clients.Wait()
			g.end()
			if err := errors.Join(g.broken, h.stale); err != nil {
				t.Fatal(err)
			}
			reads = reads + h.reads
			writes = writes + h.writes
			terms = terms + g.peers[0].term
			overlapping += g.overlapping.Load()
		})
	})
	t.Logf("%d reads and %d writes were answered, in %d terms; %d messages overlapped", reads, writes, terms, overlapping)
	if reads == 0 || writes == 0 {
		t.Error("nothing was read or nothing written: the simulation shows nothing")
	}
}

// checkTerm answers a term check, as replica.checkTerm does.
func (p *simPeer) checkTerm(a TermCheck) TermAnswer {
	if p.term != a.Term {
		return Denied
	}
	if !a.Promise {
		return Confirmed
	}
	p.promise = time.Now().Add(time.Duration(float64(raftnet.PromiseTime) / p.rate))
	return Promised
}

// whenFree takes a step of an election when all promises have ended, as package raftnet does.
func (p *simPeer) whenFree(do func()) {
	wait := time.Until(p.promise)
	if wait <= 0 {
		do()
		return
	}
	p.later(wait, func() { p.whenFree(do) })
}

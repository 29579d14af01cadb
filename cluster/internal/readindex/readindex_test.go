package readindex

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// fakeShard is a Leader for the confirmer.
type fakeShard struct {
	shard sharding.Shard
	nodes []raft.ServerID
	mu    sync.Mutex
	at    State

	promises Promises
}

func (f *fakeShard) Shard() sharding.Shard   { return f.shard }
func (f *fakeShard) Voters() []raft.ServerID { f.mu.Lock(); defer f.mu.Unlock(); return f.nodes }
func (f *fakeShard) State() State            { f.mu.Lock(); defer f.mu.Unlock(); return f.at }
func (f *fakeShard) Committed(_, _ uint64)   {}
func (f *fakeShard) Promises() *Promises     { return &f.promises }
func (f *fakeShard) set(at State)            { f.mu.Lock(); defer f.mu.Unlock(); f.at = at }
func (f *fakeShard) reconfigure(voters ...raft.ServerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodes = voters
}

// message is a message to a peer, which the test answers.
type message struct {
	peer   raft.ServerID
	asks   []TermCheck
	answer chan []TermAnswer // closed: the peer does not answer
}

// post is a network whose messages the test answers by hand.
type post chan message

func (p post) call(ctx context.Context, peer raft.ServerID, checks []TermCheck) ([]TermAnswer, error) {
	m := message{peer, checks, make(chan []TermAnswer, 1)}
	select {
	case p <- m:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case a, ok := <-m.answer:
		if !ok {
			return nil, errors.New("no answer")
		}
		return a, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// from receives the next message to each of the given peers, in any order.
func (p post) from(t *testing.T, peers ...raft.ServerID) map[raft.ServerID]message {
	t.Helper()
	got := make(map[raft.ServerID]message)
	for range peers {
		m := <-p
		got[m.peer] = m
	}
	for _, id := range peers {
		if _, ok := got[id]; !ok {
			t.Fatalf("no message to %s", id)
		}
	}
	return got
}

func three(term, commit uint64) *fakeShard {
	return &fakeShard{shard: 1, nodes: []raft.ServerID{"a", "b", "c"}, at: State{Leading: true, Term: term, LeadTerm: term, Commit: commit}}
}

// confirmerTest runs a test in a bubble of fake time.
func confirmerTest(t *testing.T, story func(t *testing.T, c *Confirmer, p post)) {
	synctest.Test(t, func(t *testing.T) {
		p := make(post)
		c := New("a", p.call)
		defer c.Close()
		story(t, c, p)
	})
}

func ended(k *Confirmation) bool {
	return k.ended.Load()
}

func TestOneVoterMakesAMajority(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		k := c.Begin(three(4, 17), kv.Linearizable)
		m := p.from(t, "b", "c")
		m["b"].answer <- []TermAnswer{Confirmed}
		index, err := k.Wait(t.Context())
		if err != nil || index != 17 {
			t.Errorf("index %d, %v; want 17", index, err)
		}
		m["c"].answer <- []TermAnswer{Denied}
	})
}

// An answer to a message that was built before the read began must not confirm it. That is how a
// paused leader serves stale reads with raft.VerifyLeader.
func TestEarlierMessageDoesNotConfirm(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		shard := three(4, 17)
		first := c.Begin(shard, kv.Linearizable)
		early := p.from(t, "b", "c")
		shard.set(State{Leading: true, Term: 4, LeadTerm: 4, Commit: 18})
		second := c.Begin(shard, kv.Linearizable)
		early["b"].answer <- []TermAnswer{Confirmed}
		early["c"].answer <- []TermAnswer{Confirmed}
		if index, err := first.Wait(t.Context()); err != nil || index != 17 {
			t.Fatalf("first: %d, %v; want 17", index, err)
		}
		late := p.from(t, "b", "c")
		synctest.Wait()
		if ended(second) {
			t.Fatal("the second read was confirmed by answers to earlier messages")
		}
		late["b"].answer <- []TermAnswer{Denied}
		late["c"].answer <- []TermAnswer{Denied}
		if _, err := second.Wait(t.Context()); !errors.Is(err, peer.ErrUnconfirmed) {
			t.Errorf("second: %v, want %v", err, peer.ErrUnconfirmed)
		}
	})
}

// A read that arrives before the first message is built shares the confirmation, and the index is
// taken after its arrival.
func TestReadsShareAConfirmation(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		shard := three(4, 17)
		busy := c.Begin(&fakeShard{shard: 2, nodes: shard.nodes, at: State{Leading: true, Term: 9, LeadTerm: 9}}, kv.Linearizable)
		blocked := p.from(t, "b", "c") // both peers are busy: nothing else is sent
		first := c.Begin(shard, kv.Linearizable)
		shard.set(State{Leading: true, Term: 4, LeadTerm: 4, Commit: 30})
		if second := c.Begin(shard, kv.Linearizable); second != first {
			t.Fatal("two confirmations for reads that no message separates")
		}
		for _, m := range blocked {
			m.answer <- []TermAnswer{Confirmed}
		}
		for _, m := range p.from(t, "b", "c") {
			m.answer <- []TermAnswer{Confirmed}
		}
		if index, err := first.Wait(t.Context()); err != nil || index != 30 {
			t.Errorf("index %d, %v; want 30", index, err)
		}
		if _, err := busy.Wait(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestOneMessageCarriesAllShards(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		c.Begin(three(1, 1), kv.Linearizable)
		blocked := p.from(t, "b", "c")
		var waiting []*Confirmation
		for s := sharding.Shard(2); s < 8; s++ {
			shard := three(uint64(s), uint64(100*s))
			shard.shard = s
			waiting = append(waiting, c.Begin(shard, kv.Linearizable))
		}
		for _, m := range blocked {
			m.answer <- []TermAnswer{Confirmed}
		}
		m := p.from(t, "b", "c")
		if n := len(m["b"].asks); n != len(waiting) {
			t.Fatalf("the message asks for %d shards, want %d", n, len(waiting))
		}
		m["b"].answer <- []TermAnswer{Confirmed, Confirmed, Confirmed, Denied, Confirmed, Confirmed}
		close(m["c"].answer)
		for i, k := range waiting {
			_, err := k.Wait(t.Context())
			if (i == 3) != errors.Is(err, peer.ErrUnconfirmed) {
				t.Errorf("shard %d: %v", i+2, err)
			}
		}
	})
}

func TestNobodyAnswers(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		start := time.Now()
		k := c.Begin(three(4, 17), kv.Linearizable)
		p.from(t, "b", "c")
		if _, err := k.Wait(t.Context()); !errors.Is(err, peer.ErrUnconfirmed) {
			t.Errorf("%v, want %v", err, peer.ErrUnconfirmed)
		}
		if waited := time.Since(start); waited != peer.ConfirmTimeout {
			t.Errorf("waited %v, want %v", waited, peer.ConfirmTimeout)
		}
	})
}

func TestWhoMayNotConfirm(t *testing.T) {
	for _, c := range []struct {
		name string
		at   State
		want error
	}{
		{"a follower", State{Term: 4, LeadTerm: 4}, peer.ErrNotLeader},
		{"a leader without an entry of its term", State{Leading: true, Term: 4, LeadTerm: 3}, peer.ErrNotReady},
	} {
		t.Run(c.name, func(t *testing.T) {
			confirmerTest(t, func(t *testing.T, cf *Confirmer, _ post) {
				shard := three(4, 17)
				shard.nodes = []raft.ServerID{"a"}
				shard.at = c.at
				if _, err := cf.Begin(shard, kv.Linearizable).Wait(t.Context()); !errors.Is(err, c.want) {
					t.Errorf("%v, want %v", err, c.want)
				}
			})
		})
	}
}

// A leader that is deposed between the arrival of a read and its message must notice that.
func TestDeposedBeforeTheMessage(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		other := three(9, 1)
		other.shard = 2
		c.Begin(other, kv.Linearizable)
		blocked := p.from(t, "b", "c")
		shard := three(4, 17)
		k := c.Begin(shard, kv.Linearizable)
		shard.set(State{Term: 5, LeadTerm: 4})
		for _, m := range blocked {
			m.answer <- []TermAnswer{Confirmed}
		}
		if _, err := k.Wait(t.Context()); !errors.Is(err, peer.ErrNotLeader) {
			t.Errorf("%v, want %v", err, peer.ErrNotLeader)
		}
	})
}

// The voters of an outdated configuration prove nothing about elections under a later one.
func TestReconfiguredBeforeTheMessage(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		other := three(9, 1)
		other.shard = 2
		c.Begin(other, kv.Linearizable)
		blocked := p.from(t, "b", "c")
		shard := three(4, 17)
		k := c.Begin(shard, kv.Linearizable)
		shard.reconfigure("a", "c", "d")
		for _, m := range blocked {
			m.answer <- []TermAnswer{Confirmed}
		}
		if _, err := k.Wait(t.Context()); !errors.Is(err, peer.ErrUnconfirmed) {
			t.Errorf("%v, want %v", err, peer.ErrUnconfirmed)
		}
	})
}

// A leader that has no vote, because it is being removed, needs a majority of the others.
func TestLeaderWithoutAVote(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		shard := three(4, 17)
		shard.reconfigure("b", "c")
		k := c.Begin(shard, kv.Linearizable)
		m := p.from(t, "b", "c")
		m["b"].answer <- []TermAnswer{Confirmed}
		synctest.Wait()
		if ended(k) {
			t.Fatal("one of two voters is no majority")
		}
		m["c"].answer <- []TermAnswer{Confirmed}
		if _, err := k.Wait(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestFiveVotersNeedTwoAnswers(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		shard := three(4, 17)
		shard.nodes = []raft.ServerID{"a", "b", "c", "d", "e"}
		k := c.Begin(shard, kv.Linearizable)
		m := p.from(t, "b", "c", "d", "e")
		m["b"].answer <- []TermAnswer{Confirmed}
		synctest.Wait()
		if ended(k) {
			t.Fatal("two of five are no majority")
		}
		m["c"].answer <- []TermAnswer{Denied}
		m["d"].answer <- []TermAnswer{Confirmed}
		if _, err := k.Wait(t.Context()); err != nil {
			t.Error(err)
		}
		close(m["e"].answer)
	})
}

func TestSingleVoter(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, _ post) {
		shard := three(4, 17)
		shard.nodes = []raft.ServerID{"a"}
		if index, err := c.Begin(shard, kv.Linearizable).Wait(t.Context()); err != nil || index != 17 {
			t.Errorf("%d, %v", index, err)
		}
	})
}

// slowShard lets other goroutines run whenever it is asked for its state.
type slowShard struct{ *fakeShard }

func (s slowShard) State() State {
	runtime.Gosched()
	return s.fakeShard.State()
}

// If the first message left with only some of a read's shards, the others would wait for a second round trip.
func TestShardsOfAReadShareTheFirstMessage(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		leaders := make([]Leader, 101) // the first is skipped
		for i := 1; i < len(leaders); i++ {
			shard := three(4, 17)
			shard.shard, leaders[i] = sharding.Shard(i), slowShard{shard}
		}
		begun := c.BeginAll(leaders, kv.Linearizable)
		if asked := len(p.from(t, "b", "c")["b"].asks); asked != 100 || begun[0] != nil {
			t.Errorf("the first message has %d shards, and the skipped one has %v; want 100 and nil", asked, begun[0])
		}
	})
}

// countedShard counts how often it is asked for its state.
type countedShard struct {
	*fakeShard
	states atomic.Int32
}

func (s *countedShard) State() State {
	s.states.Add(1)
	return s.fakeShard.State()
}

func TestRepeatedReplicasAreExaminedOnce(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		c.Exchange = func(context.Context, raft.ServerID, []TermCheck, []TermCheck) ([]TermAnswer, []uint64, error) {
			return nil, nil, errors.New("no answer")
		}
		c.Begin(three(4, 17), kv.Linearizable)
		p.from(t, "b", "c") // both peers are busy, so nothing is sealed
		led, followed := &countedShard{fakeShard: three(4, 17)}, &countedShard{fakeShard: three(4, 17)}
		followed.set(State{Term: 4, Leader: "b"})
		begun := c.BeginRead([]Leader{led, nil, led, nil, followed}, []Leader{nil, followed, nil, followed, nil}, kv.Linearizable)
		if begun[0] != begun[2] || begun[1] != begun[3] || begun[0] == begun[1] || begun[4] == begun[1] {
			t.Errorf("got %v, want one confirmation for each replica and role", begun)
		}
		if a, b, reads := led.states.Load(), followed.states.Load(), c.Stats().Reads; a != 1 || b != 2 || reads != 4 {
			t.Errorf("the states were read %d and %d times for %d reads, want 1, 2 and 4", a, b, reads)
		}
	})
}

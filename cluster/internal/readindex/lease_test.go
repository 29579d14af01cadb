package readindex

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/raftnet"
)

// leaseTest runs a test with a confirmer on the bubble's clock, whose leader has a promise from b.
func leaseTest(t *testing.T, story func(t *testing.T, c *Confirmer, p post, shard *fakeShard)) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		began := time.Now()
		c.clock = func() time.Duration { return time.Since(began) }
		shard := three(4, 17)
		k := c.Begin(shard, kv.Lease)
		for id, m := range p.from(t, "b", "c") {
			if len(m.asks) != 1 || !m.asks[0].Promise {
				t.Fatalf("%s was asked %+v, want a promise", id, m.asks)
			}
			m.answer <- []TermAnswer{map[raft.ServerID]TermAnswer{"b": Promised, "c": Confirmed}[id]}
		}
		if index, err := k.Wait(t.Context()); err != nil || index != 17 {
			t.Fatalf("index %d, %v; want 17", index, err)
		}
		synctest.Wait()
		story(t, c, p, shard)
	})
}

func nobodyIsAsked(t *testing.T, p post) {
	t.Helper()
	synctest.Wait()
	select {
	case m := <-p:
		t.Fatalf("%s was asked", m.peer)
	default:
	}
}

func TestLeaderAnswersAloneWhileALeaseHolds(t *testing.T) {
	leaseTest(t, func(t *testing.T, c *Confirmer, p post, shard *fakeShard) {
		shard.set(State{Leading: true, Term: 4, LeadTerm: 4, Commit: 18})
		k := c.Begin(shard, kv.Lease)
		if !ended(k) || k.index != 18 || k.err != nil {
			t.Fatalf("a read waits: index %d, %v", k.index, k.err)
		}
		nobodyIsAsked(t, p)
		if ended(c.Begin(shard, kv.Linearizable)) {
			t.Error("a linearizable read was answered by the lease")
		}
	})
}

// A lease in use is renewed before it ends.
func TestLeaseIsRenewed(t *testing.T) {
	leaseTest(t, func(t *testing.T, c *Confirmer, p post, shard *fakeShard) {
		time.Sleep(renewAfter)
		if !ended(c.Begin(shard, kv.Lease)) {
			t.Fatal("a read waits although the lease holds")
		}
		for _, m := range p.from(t, "b", "c") {
			m.answer <- []TermAnswer{Promised}
		}
		synctest.Wait()
		time.Sleep(leaseTime - time.Millisecond) // the first one has ended
		if !ended(c.Begin(shard, kv.Lease)) {
			t.Error("the lease was not renewed")
		}
	})
}

func TestWhatEndsALease(t *testing.T) {
	for name, end := range map[string]func(c *Confirmer, shard *fakeShard){
		"its time": func(*Confirmer, *fakeShard) { time.Sleep(leaseTime) },
		"a new term": func(_ *Confirmer, shard *fakeShard) {
			shard.set(State{Leading: true, Term: 5, LeadTerm: 5, Commit: 17})
		},
		"another leader":      func(_ *Confirmer, shard *fakeShard) { shard.set(State{Term: 4, LeadTerm: 4, Commit: 17}) },
		"a new configuration": func(_ *Confirmer, shard *fakeShard) { shard.reconfigure("a", "b", "d") },
		"a transfer":          func(c *Confirmer, shard *fakeShard) { c.EndLease(context.Background(), shard) },
	} {
		t.Run(name, func(t *testing.T) {
			leaseTest(t, func(t *testing.T, c *Confirmer, _ post, shard *fakeShard) {
				end(c, shard)
				if k := c.Begin(shard, kv.Lease); ended(k) && k.err == nil {
					t.Error("a read was answered by the lease")
				}
			})
		})
	}
}

func TestALeaseEndsBeforeItsPromise(t *testing.T) {
	leaseTest(t, func(t *testing.T, c *Confirmer, _ post, shard *fakeShard) {
		time.Sleep(raftnet.PromiseTime * 9 / 10)
		if k := c.Begin(shard, kv.Lease); ended(k) && k.err == nil {
			t.Error("a read was answered by a lease in the last tenth of its promise")
		}
	})
}

// A leadership transfer waits for the promises, and no new ones are requested.
func TestTransferWaitsForPromises(t *testing.T) {
	leaseTest(t, func(t *testing.T, c *Confirmer, p post, shard *fakeShard) {
		began := time.Now()
		resume := c.EndLease(t.Context(), shard)
		if waited := time.Since(began); waited != raftnet.PromiseTime {
			t.Errorf("waited %v, want %v", waited, raftnet.PromiseTime)
		}
		for _, transferred := range []bool{false, true} {
			c.Begin(shard, kv.Lease)
			for _, m := range p.from(t, "b", "c") {
				if m.asks[0].Promise != transferred {
					t.Errorf("a promise was asked for: %v; the transfer has ended: %v", m.asks[0].Promise, transferred)
				}
				m.answer <- []TermAnswer{Confirmed}
			}
			synctest.Wait()
			if !transferred {
				resume()
			}
		}

		began = time.Now()
		c.EndLease(t.Context(), three(4, 17))()
		if waited := time.Since(began); waited != 0 {
			t.Errorf("a transfer without promises waited %v", waited)
		}
	})
}

// With five voters, two others besides the leader must promise.
func TestLeaseNeedsAMajority(t *testing.T) {
	p := Promises{voters: []raft.ServerID{"a", "b", "c", "d", "e"}, until: map[raft.ServerID]time.Duration{"b": 5, "d": 3, "e": 4}}
	if got := p.end("a"); got != 4 {
		t.Errorf("until %d, want 4: when the second of those that promised longest ends", got)
	}
	delete(p.until, "b")
	delete(p.until, "e")
	if got := p.end("a"); got != 0 {
		t.Errorf("until %d with one promise, want 0", got)
	}
}

// The vote of a leader that is being removed does not count: two of the three voters could elect
// another leader without the one that promised.
func TestLeaseOfALeaderThatDoesNotVote(t *testing.T) {
	p := Promises{voters: []raft.ServerID{"b", "c", "d"}, until: map[raft.ServerID]time.Duration{"b": 5}}
	if got := p.end("a"); got != 0 {
		t.Errorf("until %d with one promise of three voters, want 0", got)
	}
	p.until["c"] = 4
	if got := p.end("a"); got != 4 {
		t.Errorf("until %d with two promises of three voters, want 4", got)
	}
}

package readindex

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/kv"
)

// withStandby makes c a standby: it answers a confirmation that b has already ended.
func withStandby(t *testing.T, c *Confirmer, p post) {
	t.Helper()
	c.Begin(three(4, 17), kv.Linearizable)
	m := p.from(t, "b", "c")
	for _, id := range []raft.ServerID{"b", "c"} {
		m[id].answer <- []TermAnswer{Confirmed}
		synctest.Wait()
	}
}

func TestStandbyIsAskedOnlyIfNeeded(t *testing.T) {
	for name, tc := range map[string]struct {
		faster func(m message) // what b does
		delay  time.Duration   // when c is asked; negative: never
	}{
		"the faster peer confirms": {func(m message) { m.answer <- []TermAnswer{Confirmed} }, -1},
		"it denies":                {func(m message) { m.answer <- []TermAnswer{Denied} }, 0},
		"it fails":                 {func(m message) { close(m.answer) }, 0},
		"it hangs":                 {func(message) {}, standbyDelay},
	} {
		t.Run(name, func(t *testing.T) {
			confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
				withStandby(t, c, p)
				began := time.Now()
				k := c.Begin(three(4, 18), kv.Linearizable)
				tc.faster(p.from(t, "b")["b"])
				if tc.delay >= 0 {
					p.from(t, "c")["c"].answer <- []TermAnswer{Confirmed}
				}
				if index, err := k.Wait(t.Context()); err != nil || index != 18 || time.Since(began) != max(tc.delay, 0) {
					t.Fatalf("index %d, %v after %v; want 18 after %v", index, err, time.Since(began), max(tc.delay, 0))
				}
				time.Sleep(2 * standbyDelay)
				nobodyIsAsked(t, p)
			})
		})
	}
}

// A peer that hangs delays only one read: the standby has then been needed.
func TestStandbyTakesOver(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		withStandby(t, c, p)
		began := time.Now()
		for i := range 3 {
			k := c.Begin(three(4, 18), kv.Linearizable)
			if i == 0 {
				p.from(t, "b")
			}
			p.from(t, "c")["c"].answer <- []TermAnswer{Confirmed}
			if _, err := k.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != standbyDelay {
			t.Errorf("three reads took %v, want %v", took, standbyDelay)
		}
	})
}

func TestShardThatNeedsAStandbyDoesNotWait(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		withStandby(t, c, p)
		began, shard := time.Now(), three(4, 17)
		shard.reconfigure("a", "c")
		c.Begin(shard, kv.Linearizable)
		p.from(t, "c")
		if time.Since(began) != 0 {
			t.Errorf("c was asked after %v, want at once", time.Since(began))
		}
	})
}

// Otherwise a peer that was late once would never be asked again while a slower one answers in time.
func TestStandbyGetsAnotherChance(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		withStandby(t, c, p)
		time.Sleep(standbyRetry)
		began := time.Now()
		c.Begin(three(4, 18), kv.Linearizable)
		p.from(t, "b", "c")
		if time.Since(began) != 0 {
			t.Errorf("c was asked after %v, want at once", time.Since(began))
		}
	})
}

func TestPeerThatIsReliedOnBecomesNoStandby(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		withStandby(t, c, p)
		began, other := time.Now(), three(4, 17)
		other.reconfigure("a", "b", "d")
		c.Begin(other, kv.Linearizable)
		m := p.from(t, "b", "d")
		c.Begin(three(4, 18), kv.Linearizable) // relies on b
		for _, id := range []raft.ServerID{"d", "b"} {
			m[id].answer <- []TermAnswer{Confirmed}
			synctest.Wait()
		}
		<-p
		if time.Since(began) != 0 {
			t.Errorf("a peer was asked after %v, want at once", time.Since(began))
		}
	})
}

func TestASlowPeerThatWasFastestOnceDelaysNoRead(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		c.Slow = func(id raft.ServerID) bool { return id == "b" }
		withStandby(t, c, p)
		began := time.Now()
		k := c.Begin(three(4, 18), kv.Linearizable)
		p.from(t, "b", "c")["c"].answer <- []TermAnswer{Confirmed} // b hangs
		if _, err := k.Wait(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("got %v after %v, want an index at once", err, time.Since(began))
		}
	})
}

package readindex

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const ms = time.Millisecond

// route describes how the peers answer.
type route struct {
	shortest, jitter time.Duration // the response time is the first plus a random part of the second
	packets          time.Duration // what the kernel reports
}

// wan is a confirmer whose peers confirm everything after a delay.
type wan struct {
	*Confirmer
	mu       sync.Mutex // guards the fields below
	rand     *rand.Rand
	route    route
	inFlight map[raft.ServerID]int
	peak     int // the most messages in flight to one peer
}

func newWAN() *wan {
	w := &wan{rand: rand.New(rand.NewPCG(1, 2)), inFlight: make(map[raft.ServerID]int)}
	w.Confirmer = New("a", func(ctx context.Context, to raft.ServerID, checks []TermCheck) ([]TermAnswer, error) {
		answers, _, err := w.exchange(ctx, to, checks, nil)
		return answers, err
	})
	w.Exchange = w.exchange
	w.NetworkRoundTrip = func(raft.ServerID) time.Duration {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.route.packets
	}
	return w
}

func (w *wan) exchange(ctx context.Context, to raft.ServerID, checks, terms []TermCheck) (answers []TermAnswer, indexes []uint64, err error) {
	w.mu.Lock()
	w.inFlight[to]++
	w.peak = max(w.peak, w.inFlight[to])
	delay := w.route.shortest + rand64(w.rand, w.route.jitter+1)
	w.mu.Unlock()
	wait.For(ctx, delay)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight[to]--
	for range checks {
		answers = append(answers, Confirmed)
	}
	for range terms {
		indexes = append(indexes, 17)
	}
	return answers, indexes, ctx.Err()
}

// load lets eight callers read for a while. Each read includes a shard of every leader. It returns the mean duration of a
// read, and the most messages that were in flight to one peer.
func (w *wan) load(r route, length time.Duration, leaders ...raft.ServerID) (mean time.Duration, peak int) {
	own, others := make([]Leader, len(leaders)), make([]Leader, len(leaders))
	for i, id := range leaders {
		if shard := three(4, 17); id == "a" {
			own[i] = shard
		} else {
			shard.at = State{Term: 4, Leader: id}
			others[i] = shard
		}
	}
	w.mu.Lock()
	w.route, w.peak = r, 0
	w.mu.Unlock()
	var callers sync.WaitGroup
	var sum, reads time.Duration
	for caller := range uint64(8) {
		callers.Go(func() {
			pauses := rand.New(rand.NewPCG(caller, 0))
			for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(rand64(pauses, 10*ms)) {
				began := time.Now()
				for _, k := range w.BeginRead(own, others, kv.Linearizable) {
					k.Wait(context.Background())
				}
				w.mu.Lock()
				sum += time.Since(began)
				reads++
				w.mu.Unlock()
			}
		})
	}
	callers.Wait()
	time.Sleep(2 * peer.ConfirmTimeout) // the last messages end
	w.mu.Lock()
	defer w.mu.Unlock()
	return sum / reads, w.peak
}

func wanTest(t *testing.T, name string, story func(t *testing.T, w *wan)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := newWAN()
			defer w.Close()
			story(t, w)
		})
	})
}

func TestReadsTakeOneRoundTripOfALongLink(t *testing.T) {
	for name, c := range map[string]struct {
		route
		want time.Duration
	}{
		"regions":               {route{40 * ms, 0, 40 * ms}, 43 * ms},
		"behind a proxy":        {route{40 * ms, ms, ms / 10}, 44 * ms},
		"no help from a kernel": {route{15 * ms, ms, 0}, 19 * ms},
		"distant and busy":      {route{40 * ms, 40 * ms, 40 * ms}, 75 * ms},
		"continents":            {route{200 * ms, 0, 200 * ms}, 210 * ms},
	} {
		wanTest(t, name, func(t *testing.T, w *wan) {
			w.load(route{ms, 0, ms}, 100*ms, "a", "b", "c") // the route was short at first
			w.load(c.route, 2*distanceSamples*c.want, "a", "b", "c")
			for _, leaders := range [][]raft.ServerID{{"a", "b", "c"}, {"a"}, {"b"}} {
				mean, _ := w.load(c.route, 3*time.Second, leaders...)
				t.Logf("shards of %v: %v", leaders, mean)
				if mean > c.want {
					t.Errorf("a read from shards of %v takes %v, want at most %v", leaders, mean, c.want)
				}
			}
		})
	}
}

func TestNearbyPeersGetOneMessageAtATime(t *testing.T) {
	for name, r := range map[string]route{
		"idle":                        {ms, 0, ms},
		"another zone":                {5 * ms, 0, 5 * ms},
		"busy":                        {10 * ms, 10 * ms, ms / 10},
		"steadily busy":               {20 * ms, 0, ms / 10},
		"busy, no help from a kernel": {10 * ms, 10 * ms, 0},
		"overloaded":                  {30 * ms, 100 * ms, ms / 10},
	} {
		wanTest(t, name, func(t *testing.T, w *wan) {
			if _, peak := w.load(r, 5*time.Second, "a", "b", "c"); peak != 1 {
				t.Errorf("%d messages were in flight, want 1", peak)
			}
		})
	}
	wanTest(t, "no longer distant", func(t *testing.T, w *wan) {
		w.load(route{40 * ms, 0, 40 * ms}, time.Second, "b")
		busy := route{10 * ms, 10 * ms, ms}
		w.load(busy, time.Second, "b")
		if _, peak := w.load(busy, time.Second, "b"); peak != 1 {
			t.Errorf("%d messages were in flight, want 1", peak)
		}
	})
}

// makeDistant lets a confirmer believe that peers are 40 ms away.
func makeDistant(c *Confirmer, peers ...raft.ServerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range peers {
		c.queue(id).distance.roundTrip.Store(int64(40 * ms))
	}
}

func TestMessagesToASilentPeerAreLimited(t *testing.T) {
	wanTest(t, "distant", func(t *testing.T, w *wan) {
		makeDistant(w.Confirmer, "b", "c")
		w.route.shortest = time.Hour
		shard := three(4, 17)
		var begun []*Confirmation
		for range 400 {
			begun = append(begun, w.Begin(shard, kv.Linearizable))
			time.Sleep(ms)
		}
		if got := w.Stats().Messages; got != 2*maxInFlight {
			t.Errorf("two peers got %d messages, want %d", got, 2*maxInFlight)
		}
		w.Close()
		for i, k := range begun {
			if !ended(k) || k.err == nil {
				t.Fatalf("read %d has not failed after Close", i)
			}
		}
	})
}

func TestDistantStandbyGetsOneMessageAtATime(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		withStandby(t, c, p)
		makeDistant(c, "b", "c")
		c.Begin(three(4, 17), kv.Linearizable)
		p.from(t, "b", "c")
		c.Begin(three(4, 17), kv.Linearizable)
		p.from(t, "b")
		time.Sleep(10 * minSendInterval)
		nobodyIsAsked(t, p)
	})
}

func TestAnAnswerCountsOnlyForItsOwnMessage(t *testing.T) {
	for name, order := range map[string][2]int{"in order": {0, 1}, "overtaken": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
				makeDistant(c, "b")
				shard := three(4, 17)
				shard.reconfigure("a", "b")
				var reads [2]*Confirmation
				var messages [2]message
				for i := range reads {
					reads[i] = c.Begin(shard, kv.Linearizable)
					messages[i] = <-p
				}
				time.Sleep(40 * ms)
				messages[order[0]].answer <- []TermAnswer{Confirmed}
				synctest.Wait()
				messages[order[1]].answer <- []TermAnswer{Denied}
				_, confirmed := reads[order[0]].Wait(t.Context())
				_, denied := reads[order[1]].Wait(t.Context())
				if confirmed != nil || !errors.Is(denied, peer.ErrUnconfirmed) {
					t.Errorf("got %v and %v, want nil and %v", confirmed, denied, peer.ErrUnconfirmed)
				}
			})
		})
	}
}

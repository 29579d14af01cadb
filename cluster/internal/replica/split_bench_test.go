package replica

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// BenchmarkSplit splits the widest shard again and again while clients write. It reports the longest write during
// a split, as the median and the maximum of all splits, and the same for an equally long time before each. All
// three nodes share the machine's disk and processors, so a cluster is faster. Run it with -benchtime 5x.
func BenchmarkSplit(b *testing.B) {
	b.Run("single keys", func(b *testing.B) { benchmarkSplit(b, &writeLoad{clients: 8, pairs: 1, pause: 10 * time.Millisecond}) })
	maxRate := 0.0
	b.Run("full load", func(b *testing.B) { maxRate = benchmarkSplit(b, &writeLoad{clients: 4, pairs: 100}) })
	b.Run("half of it", func(b *testing.B) {
		if maxRate == 0 {
			b.Skip("needs the result of the full load")
		}
		benchmarkSplit(b, &writeLoad{clients: 4, pairs: 100, pause: time.Duration(4 * 100 / (maxRate / 2) * float64(time.Second))})
	})
}

// writeLoad is clients that write pairs of 256 bytes.
type writeLoad struct {
	clients, pairs int
	pause          time.Duration // from the beginning of a client's call to that of its next one, at least

	written atomic.Int64
	longest atomic.Int64 // duration of the slowest finished call, in nanoseconds
}

// during returns the longest call that ends while f runs, or in the rest of a second.
func (l *writeLoad) during(f func()) time.Duration {
	l.longest.Store(0)
	rest := time.After(time.Second)
	f()
	<-rest
	return time.Duration(l.longest.Load())
}

func (l *writeLoad) run(c *simCluster, client int, stop *atomic.Bool) {
	for i := 0; !stop.Load(); i++ {
		began := time.Now()
		c.setMany(fmt.Sprint(client, "/", i%1000, "/"), l.pairs)
		took := time.Since(began)
		for known := l.longest.Load(); known < int64(took) && !l.longest.CompareAndSwap(known, int64(took)); {
			known = l.longest.Load()
		}
		l.written.Add(int64(l.pairs))
		time.Sleep(l.pause - took)
	}
}

func benchmarkSplit(b *testing.B, l *writeLoad) (pairsPerSecond float64) {
	c := foundSimCluster(b, 3, b.TempDir(), 0)
	defer c.stop()
	c.leader(parentShard)
	var stop atomic.Bool
	var clients sync.WaitGroup
	for client := range l.clients {
		clients.Go(func() { l.run(c, client, &stop) })
	}
	defer clients.Wait()
	defer stop.Store(true)
	time.Sleep(2 * time.Second) // so that the buffers are as full as under a steady load
	l.written.Store(0)
	var before, during []time.Duration
	for b.Loop() {
		before = append(before, l.during(func() {}))
		parent, _ := c.m.Load().Widest()
		during = append(during, l.during(func() { c.splitShard(parent) }))
	}
	for name, longest := range map[string][]time.Duration{"before": before, "during": during} {
		slices.Sort(longest)
		b.ReportMetric(float64(longest[len(longest)/2].Milliseconds()), "ms-"+name+"-median")
		b.ReportMetric(float64(longest[len(longest)-1].Milliseconds()), "ms-"+name+"-max")
	}
	pairsPerSecond = float64(l.written.Load()) / b.Elapsed().Seconds()
	b.ReportMetric(pairsPerSecond, "pairs/s")
	return pairsPerSecond
}

// setMany writes pairs, and repeats what is not applied. Like a coordinator, it uses a child before the map has it.
func (c *simCluster) setMany(prefix string, count int) {
	var left []kv.Pair
	for i := range count {
		left = append(left, kv.Pair{Key: fmt.Sprint(prefix, i), Value: make([]byte, 256)})
	}
	for len(left) > 0 {
		parts := make(map[sharding.Shard][]kv.Pair)
		for _, p := range left {
			s := c.ownerOf(p.Key)
			parts[s] = append(parts[s], p)
		}
		left = nil
		var mu sync.Mutex // guards left
		var all sync.WaitGroup
		for s, part := range parts {
			all.Go(func() {
				if c.propose(s, kv.AppendSet(nil, kv.Origin{}, 1, part)).Outcome != kv.OutcomeApplied {
					time.Sleep(time.Millisecond)
					mu.Lock()
					defer mu.Unlock()
					left = append(left, part...)
				}
			})
		}
		all.Wait()
	}
}

// ownerOf returns the shard that has a key, as far as the leader of the map's shard knows.
func (c *simCluster) ownerOf(key string) sharding.Shard {
	slot := sharding.SlotOf(sharding.HashString(1, key))
	s := c.m.Load().GroupOf(slot).Shard
	if first := c.node(c.first.Nodes[0].ID).set.Get(s); first != nil {
		if n := c.node(first.Leader()); n != nil && n.set.Get(s) != nil {
			for _, child := range n.set.Get(s).data.Children() {
				if child.Slots.Contains(slot) {
					return child.Shard
				}
			}
		}
	}
	return s
}

package cluster

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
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

func (l *writeLoad) run(b *testing.B, bucket *client.Bucket, caller int, stop *atomic.Bool) {
	for i := 0; !stop.Load(); i++ {
		pairs := make([]kv.Pair, l.pairs)
		for j := range pairs {
			pairs[j] = kv.Pair{Key: fmt.Sprint(caller, "/", i%1000, "/", j), Value: make([]byte, 256)}
		}
		began := time.Now()
		if err := bucket.SetMany(b.Context(), pairs); err != nil {
			b.Error(err)
			return
		}
		took := time.Since(began)
		for known := l.longest.Load(); known < int64(took) && !l.longest.CompareAndSwap(known, int64(took)); {
			known = l.longest.Load()
		}
		l.written.Add(int64(l.pairs))
		time.Sleep(l.pause - took)
	}
}

func benchmarkSplit(b *testing.B, l *writeLoad) (pairsPerSecond float64) {
	c := newCluster(b, 3, func(_ int, cfg *Config) { cfg.Shards, cfg.AutoSplit = 1, "off" })
	c.startAll()
	admin := c.Client(c.ClientConfig())
	bucket := bucket(b, admin, "bench")
	var stop atomic.Bool
	var clients sync.WaitGroup
	for caller := range l.clients {
		clients.Go(func() { l.run(b, bucket, caller, &stop) })
	}
	defer clients.Wait()
	defer stop.Store(true)
	time.Sleep(2 * time.Second) // so that the buffers are as full as under a steady load
	l.written.Store(0)
	var before, during []time.Duration
	for b.Loop() {
		before = append(before, l.during(func() {}))
		parent, _ := c.Nodes[0].currentMap().Widest()
		during = append(during, l.during(func() {
			child, err := admin.SplitShard(b.Context(), parent)
			testkit.Must(b, err)
			testkit.Eventually(b, func() string {
				if c.Nodes[0].currentMap().Group(child) == nil {
					return "the map does not have the child"
				}
				return ""
			})
		}))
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

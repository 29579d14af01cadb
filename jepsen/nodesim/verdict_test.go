package nodesim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client/status"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/kv"
)

// keepingSlowNodes stops the cluster from calling a node slow, which would be a warning of its own.
func keepingSlowNodes(n *Node) { n.Config.KeepSlowNodes = true }

// writeNoise writes pairs of 64 KiB that don't compress, in few entries.
func writeNoise(w *Workload, bytes int) {
	const valueBytes = 64 << 10
	noise := rand.NewChaCha8([32]byte{})
	for i := range bytes / valueBytes {
		value := make([]byte, valueBytes)
		_, _ = noise.Read(value) // it never fails
		w.c.Must(w.bucket.SetMany(context.Background(), []kv.Pair{{Key: fmt.Sprint("noise", i), Value: value}}))
	}
}

// missed returns how many entries of shard 1 up to an index a node lacks.
func missed(n *Node, index uint64) uint64 {
	for _, r := range n.Status().Shards {
		if r.Shard == 1 {
			return index - min(index, r.Last)
		}
	}
	return index
}

func TestAReturnedNodeCountsOnlyWhenItHasCaughtUp(t *testing.T) {
	testkit.Slow(t)
	for _, s := range []struct {
		name     string
		snapshot bool
		says     string
	}{
		{"from the log", false, "entries behind"},
		{"from a snapshot", true, "n3 needs 1 snapshot, and has received"},
	} {
		t.Run(s.name, func(t *testing.T) {
			Run(t, Config{Shards: 1, Prepare: keepingSlowNodes}, func(_ *testing.T, c *Cluster) {
				w, away := c.StartWorkload(1), c.Node("n3")
				away.Stop()
				writeNoise(w, cluster.MinJournalBytes/2)
				if s.snapshot {
					c.Must(w.FillJournals())
					c.Must(w.FillJournals())
				}
				time.Sleep(5 * time.Second)
				due := c.Leader(1).Status().Shards[1].Commit
				away.SlowDown(memnet.Slowdown{Bandwidth: 1 << 20})
				away.Start()

				explained := false
				c.Await("n3 has what it missed", Patience, func() error {
					v, err := c.Status()
					c.Must(err)
					left := missed(away, due)
					if left == 0 {
						return nil
					}
					if v.Verdict.MayFail > 0 {
						c.Fatalf("the verdict is %q while n3 lacks %d entries", v.Verdict.Summary, left)
					}
					explained = explained || strings.Contains(fmt.Sprint(v.Verdict.Findings), s.says)
					return fmt.Errorf("it lacks %d entries", left)
				})
				if !explained {
					c.Fatalf("no finding has said %q", s.says)
				}
				away.SlowDown(memnet.Slowdown{})
				if v := c.AwaitHealthy(); v.Verdict.MayFail != 1 {
					c.Fatalf("the verdict is %q", v.Verdict.Summary)
				}
				w.Finish()
			})
		})
	}
}

func TestADistantFollowerCountsUnderLoad(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Prepare: keepingSlowNodes}, func(t *testing.T, c *Cluster) {
		const writers, views = 3, 50
		bucket, err := c.Admin.EnsureBucket(t.Context(), "load", kv.BucketOptions{})
		c.Must(err)
		c.Node("n3").SlowDown(memnet.Slowdown{Delay: 35 * time.Millisecond})
		writing, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for i := range writers {
			running.Go(func() {
				for n := 0; writing.Err() == nil; n++ {
					pair := kv.Pair{Key: fmt.Sprint(i, "-", n%16), Value: make([]byte, 4<<10)}
					c.Must(bucket.SetMany(t.Context(), []kv.Pair{pair}))
				}
			})
		}
		trails := func(r status.Replica) bool { return r.Lag != nil && *r.Lag > 0 }
		trailed := false
		for range views {
			v, err := c.Status()
			c.Must(err)
			if v.Verdict.MayFail != 1 {
				c.Fatalf("the verdict is %+v", v.Verdict)
			}
			for _, s := range v.Shards {
				trailed = trailed || slices.ContainsFunc(s.Replicas, trails)
			}
		}
		if !trailed {
			c.Fatalf("no replica was ever behind")
		}
		stop()
		running.Wait()
	})
}

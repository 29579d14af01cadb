package nodesim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// writer makes one write to all shards after another, with a client's default settings.
type writer struct {
	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

// startWriter also starts a Workload, which checks the bound, and reads under leases.
func startWriter(t *testing.T, c *Cluster) (*writer, *Workload) {
	load := c.StartWorkload(1)
	bucket, err := c.NewClient(client.Config{}).EnsureBucket(t.Context(), "steady", kv.BucketOptions{})
	c.Must(err)
	w := &writer{last: time.Now()}
	go func() {
		for wait.For(load.active, 50*time.Millisecond) {
			if bucket.SetMany(context.Background(), probePairs(16)) == nil {
				w.mu.Lock()
				w.longest, w.last = max(w.longest, time.Since(w.last)), time.Now()
				w.mu.Unlock()
			}
		}
	}()
	return w, load
}

// longestGap returns the longest time without an acknowledged write during a step.
func (w *writer) longestGap(step func()) time.Duration {
	w.mu.Lock()
	w.longest, w.last = 0, time.Now()
	w.mu.Unlock()
	step()
	w.mu.Lock()
	defer w.mu.Unlock()
	return max(w.longest, time.Since(w.last))
}

// terms returns the highest term of each shard.
func terms(c *Cluster) map[sharding.Shard]uint64 {
	all := make(map[sharding.Shard]uint64)
	for _, n := range c.Nodes() {
		for _, s := range n.Status().Shards {
			all[s.Shard] = max(all[s.Shard], s.Term)
		}
	}
	return all
}

func othersThan(c *Cluster, n *Node) []*Node {
	return slices.DeleteFunc(c.Nodes(), func(other *Node) bool { return other == n })
}

func TestWritesResumeAfterTheLeaderFails(t *testing.T) {
	const ms = time.Millisecond
	faults := map[string]func(*Cluster, *Node){
		"crashes":      func(_ *Cluster, n *Node) { n.Kill() },
		"vanishes":     func(c *Cluster, n *Node) { c.Unplug(n) },
		"is cut off":   func(c *Cluster, n *Node) { c.Partition(n) },
		"has hung":     func(_ *Cluster, n *Node) { n.Disk.Stall(9 * time.Second) },
		"loses a peer": func(c *Cluster, n *Node) { othersThan(c, n)[0].Kill(); c.Cut(n, c.Node("n3")); c.Cut(n, c.Node("n4")) },
	}
	for _, s := range []struct {
		fault string
		nodes int
		syncs []time.Duration // repeated for the nodes
		delay time.Duration
		want  time.Duration
	}{
		{fault: "crashes", nodes: 3, want: 700 * ms}, // a lease may have to end first
		{fault: "crashes", nodes: 3, syncs: []time.Duration{50 * ms}, want: 1500 * ms},
		{fault: "crashes", nodes: 3, syncs: []time.Duration{400 * ms}, want: 8 * time.Second},
		{fault: "crashes", nodes: 3, syncs: []time.Duration{time.Second}, want: 20 * time.Second},
		{fault: "crashes", nodes: 3, syncs: []time.Duration{1500 * ms}, want: 30 * time.Second},
		{fault: "crashes", nodes: 3, syncs: []time.Duration{2 * time.Second}, want: 40 * time.Second},
		{fault: "crashes", nodes: 5, syncs: []time.Duration{0, 400 * ms, 10 * ms}, delay: 40 * ms, want: 10 * time.Second},
		{fault: "vanishes", nodes: 3, want: 3 * time.Second},
		{fault: "vanishes", nodes: 5, want: 3 * time.Second},
		{fault: "vanishes", nodes: 5, syncs: []time.Duration{400 * ms, 100 * ms}, delay: 75 * ms, want: 12 * time.Second},
		{fault: "is cut off", nodes: 3, want: 3 * time.Second},
		{fault: "has hung", nodes: 3, want: 3 * time.Second},
		{fault: "loses a peer", nodes: 5, want: 3 * time.Second},
	} {
		t.Run(fmt.Sprint(s.fault, " ", s.nodes, s.syncs), func(t *testing.T) {
			testkit.Slow(t)
			Run(t, Config{Nodes: s.nodes, Replicas: s.nodes, Prepare: keepingSlowNodes}, func(t *testing.T, c *Cluster) {
				w, load := startWriter(t, c)
				for i, n := range c.Nodes() {
					if len(s.syncs) > 0 {
						n.Disk.SlowDown(s.syncs[i%len(s.syncs)])
					}
					n.SlowDown(memnet.Slowdown{Delay: s.delay})
				}
				time.Sleep(5 * time.Second)

				leader, before := c.Leader(1), terms(c)
				gap := w.longestGap(func() {
					faults[s.fault](c, leader)
					time.Sleep(s.want + 2*time.Second)
				})
				c.Notef("no write for %v", gap)
				for _, n := range c.Nodes() {
					n.Disk.SlowDown(0)
				}
				load.Finish()

				elections := int(terms(c)[1] - before[1])
				for _, n := range c.Nodes() { // the winner may have had a longer log than the preferred node
					elections -= len(n.Logged(`"leadership transferred" shard=1 `))
				}
				if gap > s.want || elections != 1 {
					t.Errorf("no write for %v, and %d elections; want at most %v, and one", gap, elections, s.want)
				}
			})
		})
	}
}

// The workload checks the bound. The former leader must not take its resignation for an election that it can still win.
func TestWritesResumeWhenAQuorumReturns(t *testing.T) {
	for _, outage := range []time.Duration{2500 * time.Millisecond, 10 * time.Second, 70 * time.Second} {
		t.Run(outage.String(), func(t *testing.T) {
			testkit.Slow(t)
			Run(t, Config{}, func(_ *testing.T, c *Cluster) {
				load, leader := c.StartWorkload(1), c.Leader(1)
				c.Partition(othersThan(c, leader)[0])
				heal := c.Partition(leader)
				time.Sleep(outage)
				heal()
				time.Sleep(4 * time.Second)
				c.Must(load.Serving())
			})
		})
	}
}

func TestAShortStallCausesNoElection(t *testing.T) {
	const stall = 1990 * time.Millisecond
	for name, fault := range map[string]func(*Cluster, *Node){
		"the leader's disk": func(_ *Cluster, leader *Node) { leader.Disk.Stall(stall) },
		"the followers' disks": func(c *Cluster, leader *Node) {
			for _, n := range othersThan(c, leader) {
				n.Disk.Stall(stall)
			}
		},
		"the leader's network": func(c *Cluster, leader *Node) { time.AfterFunc(stall, c.Unplug(leader)) },
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Slow(t)
			Run(t, Config{Prepare: keepingSlowNodes}, func(t *testing.T, c *Cluster) {
				w, load := startWriter(t, c)
				leader, before := c.Leader(1), terms(c)
				gap := w.longestGap(func() {
					for range 4 { // at different points between two beats
						fault(c, leader)
						time.Sleep(3030 * time.Millisecond)
					}
				})
				if after := terms(c); !maps.Equal(after, before) || gap > stall+200*time.Millisecond {
					t.Errorf("no write for %v, and the terms went from %v to %v; want only the stall", gap, before, after)
				}
				load.Finish()
			})
		})
	}
}

func TestAFlappingNodeStopsWritesOnlyOnce(t *testing.T) {
	for name, fault := range map[string]func(*Cluster, *Node){
		"network": func(c *Cluster, n *Node) { time.AfterFunc(4*time.Second, c.Unplug(n)) },
		"disk":    func(_ *Cluster, n *Node) { n.Disk.Stall(4 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Slow(t)
			Run(t, Config{Prepare: keepingSlowNodes}, func(t *testing.T, c *Cluster) {
				w, load := startWriter(t, c)
				flapping := c.Leader(1)
				for i := range 3 {
					gap := w.longestGap(func() {
						fault(c, flapping)
						time.Sleep(12 * time.Second)
					})
					if stopped := gap > time.Second; stopped != (i == 0) {
						t.Errorf("fault %d has stopped writes for %v", i+1, gap)
					}
				}
				load.Finish()

				time.Sleep(30 * time.Second)
				if c.Leader(1) == flapping {
					t.Error("the third probation is no longer than the second")
				}
				c.Await("the probation has ended", time.Minute, func() error {
					if leader := c.Leader(1); leader != flapping {
						return fmt.Errorf("%s leads", leader)
					}
					return nil
				})
			})
		})
	}
}

// While a cluster may have nodes of the previous release, followers give up their leader as early as those do.
func TestAClusterInTheOldFormatGivesUpItsLeaderSooner(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Prepare: func(n *Node) { n.Config.ClusterVersion = codec.OldestVersion }}, func(t *testing.T, c *Cluster) {
		_, load := startWriter(t, c)
		before := terms(c)
		time.Sleep(10 * time.Second)
		if after := terms(c); !maps.Equal(after, before) {
			t.Errorf("the terms went from %v to %v without a fault", before, after)
		}

		c.Unplug(c.Leader(1))
		time.Sleep(1900 * time.Millisecond)
		if after := terms(c); after[1] != before[1]+1 {
			t.Errorf("the terms went from %v to %v, want one election", before, after)
		}
		load.Finish()
	})
}

// A candidate asks for votes before its own is durable. Leaders that are cut off must not read under their leases meanwhile.
func TestLeasesSurvivePowerCutsDuringElections(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1, Prepare: keepingSlowNodes}, func(t *testing.T, c *Cluster) {
		const syncTime = 100 * time.Millisecond
		load, rng := c.StartWorkload(1), rand.New(rand.NewPCG(1, 1))
		for _, n := range c.Nodes() {
			n.Disk.SlowDown(syncTime)
			own, err := c.NewClient(client.Config{Addrs: []string{n.Addr}, Through: true, Timeout: time.Second}).Bucket(t.Context(), load.bucket.Name())
			c.Must(err)
			reader := &caller{Workload: load, own: own, process: load.history.NewProcess()}
			load.running.Go(func() {
				for wait.For(load.active, 100*time.Millisecond) {
					_ = reader.get(kv.Lease, []string{"register0", "register1", "register2"})
				}
			})
		}

		for round := range 6 {
			leader, term := c.Leader(1), terms(c)[1]
			heal := c.Partition(leader)
			for terms(c)[1] == term {
				time.Sleep(10 * time.Millisecond)
			}
			time.Sleep(time.Duration(round) * syncTime / 2) // before and after the votes are durable
			for _, n := range othersThan(c, leader)[:1+round%2] {
				n.CutPower(rng)
				n.Start()
			}
			load.AwaitServing()
			heal()
			time.Sleep(3 * time.Second)
		}
		load.Finish()
	})
}

func TestLeadershipsSpreadOnlyIfEntriesWaitForTheNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		narrow []string
		syncs  time.Duration
		spread bool
	}{
		"all the leader's links": {narrow: []string{"n2", "n3"}, spread: true},
		"one follower's link":    {narrow: []string{"n3"}},
		"slow disks":             {syncs: 20 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Slow(t)
			Run(t, Config{Shards: 3, Prepare: keepingSlowNodes}, func(t *testing.T, cluster *Cluster) {
				bucket, err := cluster.Admin.EnsureBucket(t.Context(), "b", kv.BucketOptions{})
				cluster.Must(err)
				for _, n := range cluster.Nodes() {
					n.Disk.SlowDown(c.syncs)
					if slices.Contains(c.narrow, n.Name) {
						n.SlowDown(memnet.Slowdown{Bandwidth: 4 << 20})
					}
				}

				writing, stop := context.WithTimeout(t.Context(), 12*time.Second)
				defer stop()
				wait.EachLimited(16, 16, func(i int) {
					for n := 0; wait.For(writing, 80*time.Millisecond); n++ {
						cluster.Must(bucket.Set(t.Context(), fmt.Sprint(i, "-", n%8), make([]byte, 32<<10)))
					}
				})
				if got := cluster.Node("n1").Logged("the network limits replication"); len(got) > 0 != c.spread {
					t.Errorf("got the messages %q, want congestion: %t", got, c.spread)
				}
			})
		})
	}
}

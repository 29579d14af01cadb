package health

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/sharding"
)

// machine is what sets a simulated node apart from a healthy one. Times are in seconds.
type machine struct {
	stall, sync float64 // the added delays of its processor and its disk
	queue       float64 // the added, varying delay of its link
	distance    float64 // the added, steady round trip to nodes at another distance
	loss        float64 // the share of packets that its link loses
	thin        bool    // whether its link carries only 10 Mbit/s
	dead        bool
	work        Work // the work beyond its share
}

type simNode struct {
	machine
	id       sharding.NodeID
	window   Window
	padding  Padding
	last     Sample
	shortest map[sharding.NodeID]time.Duration
	hiccup   int // the remaining seconds of a brief disturbance of all its measurements
	verdicts int // the number of times that it was called slow
}

// simCluster runs the real windows, probe plans and detector on made-up measurements.
type simCluster struct {
	t        *testing.T
	seed     *sim.Seed
	rand     *rand.Rand
	m        *sharding.Map
	nodes    []*simNode
	byID     map[sharding.NodeID]*simNode
	load     float64 // the level of requests, from 0 to 1
	rough    bool    // whether there are hiccups, late reports, failed commits and elections
	second   int64
	view     View
	reports  Reports
	detector Detector
}

func newSimCluster(t *testing.T, seed *sim.Seed) *simCluster {
	c := &simCluster{t: t, seed: seed, rand: seed.Source(t.Name()), byID: map[sharding.NodeID]*simNode{}, reports: Reports{}}
	size := []int{3, 3, 4, 5, 5, 9}[c.rand.IntN(6)]
	if seed.N%200 == 0 {
		size = 128
	}
	var members []sharding.Node
	for i := range size {
		n := &simNode{id: sharding.NodeID(fmt.Sprintf("n%03d", i)), shortest: map[sharding.NodeID]time.Duration{}}
		c.nodes = append(c.nodes, n)
		c.byID[n.id] = n
		members = append(members, sharding.Node{ID: n.id, Storage: uint64(i + 1), Addr: string(n.id) + ":1"})
	}
	c.m = &sharding.Map{Nodes: members}
	for i := range size + 1 {
		g := sharding.Group{Shard: sharding.Shard(i)}
		for _, at := range c.rand.Perm(size)[:3] {
			g.Replicas = append(g.Replicas, members[at].ID)
		}
		c.m.Groups = append(c.m.Groups, g)
	}
	c.m.Meta, c.m.Groups = c.m.Groups[0], c.m.Groups[1:]
	c.rand.Shuffle(size, func(i, j int) { c.nodes[i], c.nodes[j] = c.nodes[j], c.nodes[i] })
	c.load = 0.2 + 0.8*c.rand.Float64()
	c.run(windowSamples + c.rand.IntN(5))
	return c
}

// noisy draws from a log-normal distribution.
func (c *simCluster) noisy(median, sigma float64) float64 {
	return median * math.Exp(sigma*c.rand.NormFloat64())
}

// loadOf drops to nothing for an excluded node, which is the hardest case for the policy.
func (c *simCluster) loadOf(n *simNode) float64 {
	if c.view.Excluded(n.id) {
		return 0
	}
	return c.load
}

// jitter is the delay that a healthy node adds to any measurement.
func (c *simCluster) jitter(n *simNode) float64 {
	return c.noisy(0.0002+0.001*c.loadOf(n), 0.8) + 0.3*float64(n.hiccup)
}

func (c *simCluster) packets(sent, loss float64) Packets {
	p := Packets{Sent: int64(sent)}
	for at := c.rand.ExpFloat64() / loss; at < sent; at += c.rand.ExpFloat64() / loss {
		p.Lost++
	}
	return p
}

func (c *simCluster) probe(from, to *simNode, padding int) Probe {
	const thinBytesPerSecond, packetBytes, timeout = 1.25e6, 1400, 0.85
	load, distance := min(c.loadOf(from), c.loadOf(to)), math.Abs(from.distance-to.distance)
	// Slow start needs up to two more round trips in each direction.
	queue, transfer := from.queue+to.queue, distance*4*c.rand.Float64()
	if from.thin || to.thin {
		queue += 0.3 * max(0, load-0.5)
		transfer += 2 * float64(padding) / thinBytesPerSecond
	}
	call := func() float64 {
		return distance + c.jitter(from) + c.jitter(to) + c.noisy(queue, 0.6) + 2*c.rand.Float64()*(from.stall+to.stall)
	}
	sent, loss := 15+1000*load+float64(padding)/packetBytes, 1e-4+from.loss+to.loss
	p := Probe{RoundTrip: duration(min(timeout, call())), Out: c.packets(sent, loss), In: c.packets(sent, loss)}
	if padding > 0 {
		p.Transfer = duration(min(timeout, call()+transfer))
	}
	if known := from.shortest[to.id]; known == 0 || p.RoundTrip < known {
		from.shortest[to.id] = p.RoundTrip
	}
	p.Shortest = from.shortest[to.id]
	return p
}

func (c *simCluster) sample(n *simNode) Sample {
	load := c.noisy(c.loadOf(n), 0.05)
	s := Sample{
		Processor: duration(c.jitter(n) + c.noisy(n.stall, 0.1)),
		Disk:      duration(c.jitter(n) + c.noisy(n.sync, 0.3)),
		Work: Work{
			Cores: load + n.work.Cores, MaxCores: 4,
			DiskBytes: 30e6*load + n.work.DiskBytes, NetBytes: 20e6*load + n.work.NetBytes,
		},
		Probes: make(map[sharding.NodeID]Probe),
	}
	padding := n.padding.Next(n.last, c.view)
	for _, id := range ProbeTargets(c.m, c.view, n.id) {
		if !c.byID[id].dead {
			s.Probes[id] = c.probe(n, c.byID[id], padding)
		}
	}
	return s
}

func (c *simCluster) mishap(oneIn int) bool { return c.rough && c.rand.IntN(oneIn) == 0 }

func (c *simCluster) run(seconds int) {
	for range seconds {
		c.second++
		for _, n := range c.nodes {
			n.hiccup = max(0, n.hiccup-1)
			if c.second%10 == 0 && c.mishap(10) {
				n.hiccup = 1 + c.rand.IntN(2)
			}
		}
		for _, n := range c.nodes {
			n.last = c.sample(n)
			if r := n.window.Add(n.last); !n.dead && (c.second%2 == 0 || !c.mishap(5)) {
				c.reports[n.id] = r
			}
		}
		if c.mishap(500) {
			c.detector = Detector{}
		}
		if next := c.detector.Judge(time.Unix(c.second, 0), c.m, c.view, c.reports); !c.mishap(10) {
			c.commit(next)
		}
	}
}

func (c *simCluster) commit(next View) {
	for _, n := range c.nodes {
		if next.Nodes[n.id] != c.view.Nodes[n.id] {
			c.seed.Note("second %d: %s of %d nodes, %+v: %+v", c.second, n.id, len(c.nodes), n.machine, next.Nodes[n.id])
		}
		if next.Nodes[n.id].IsSlow() && !c.view.Nodes[n.id].IsSlow() {
			testkit.Must(c.t, next.With(n.id, Node{}).MayExclude(c.m, n.id))
			n.verdicts++
		}
	}
	c.view = next
}

func (c *simCluster) kill(n *simNode) {
	n.dead = true
	delete(c.reports, n.id)
	c.view = c.view.With(n.id, Node{Down: Outage{Since: time.Unix(c.second, 0)}})
}

// await returns the seconds until a node is slow for a cause, or healthy if that is empty.
func (c *simCluster) await(n *simNode, cause Cause, limit int) (seconds int) {
	c.t.Helper()
	for ; c.view.Nodes[n.id].Slow.Cause != cause; seconds++ {
		if seconds == limit {
			c.t.Fatalf("%+v after %d s: got %+v, want cause %q", n.machine, limit, c.view.Nodes[n.id], cause)
		}
		c.run(1)
	}
	return seconds
}

func (c *simCluster) expectVerdicts(atMost int, nodes ...*simNode) {
	c.t.Helper()
	for _, n := range nodes {
		if n.verdicts > atMost {
			c.t.Fatalf("%s was called slow %d times, want at most %d", n.id, n.verdicts, atMost)
		}
	}
}

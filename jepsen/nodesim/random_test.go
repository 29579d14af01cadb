package nodesim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
)

const (
	// healAfter is longer than most passing faults, but not than all.
	healAfter = 20 * time.Second
	// faultWindow is the time in which all faults begin. Most last about as long, so they overlap.
	faultWindow = 10 * time.Second
	// restartDelay is how long a supervisor waits before it restarts a node that has exited.
	restartDelay = 5 * time.Second
	// absenceEvery makes every fifth seed add a long absence. Its writes would make all seeds slow.
	absenceEvery = 5
)

// TestSimNodes draws a cluster and overlapping faults. A run has four phases:
//
//  1. The faults begin, and the passing ones end.
//  2. The lasting faults remain: dead nodes, crash loops, damage, failing and empty disks. They leave each
//     shard a majority and an intact copy, so it must serve and heal without an operator.
//  3. An operator ends those too, and the cluster must converge.
//  4. The operator changes the nodes or the number of replicas, and no node may hold too much on the way.
func TestSimNodes(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	sim.Run(t, 1, revealingSeeds, simulateSeed)
}

// revealingSeeds find the seeded bugs of healing. A change to the draws may need others: `make sim-mutants` tells.
// So that they last longer, they get no zones or large clusters, and keep their number of replicas during the faults.
var revealingSeeds = []uint64{4, 9, 30, 26, 52}

// TestOverlappingFaults is the part of TestSimNodes that fits into `make test-slow`.
func TestOverlappingFaults(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	sim.Run(t, 2, nil, simulateSeed)
}

func simulateSeed(t *testing.T, seed *sim.Seed) {
	rng := seed.Source("cluster")
	s := &story{seed: seed.N, states: make(map[*Node]*nodeState), autoReplace: rng.IntN(3) == 0}
	cfg := Config{
		Nodes: oneOf(rng, 1, 2, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 6, 7), Replicas: oneOf(rng, 1, 2, 3, 3, 3, 3, 3, 3, 4, 5),
		Shards: 1 + rng.IntN(3),
	}
	var zones []string
	if !slices.Contains(revealingSeeds, seed.N) {
		zones = drawLayout(&cfg, seed.Source("layout"))
		s.changesReplicas = seed.Source("changes").IntN(3) == 0
	}
	autoSplit := cfg.Nodes <= 3 && rng.IntN(5) == 0
	cfg.Prepare = func(n *Node) {
		n.Config.HealAfter, n.Config.AutoReplace = healAfter, s.autoReplace
		if len(zones) > 0 {
			n.Config.Zone = zones[len(n.c.Nodes())%len(zones)]
		}
		if autoSplit {
			n.Config.AutoSplit = "on"
		}
		n.OnExit = func(err error) { s.supervise(n, err) }
	}
	Run(t, cfg, func(_ *testing.T, c *Cluster) {
		c.Notef("%d nodes, %d replicas, %d shards, zones %v, auto_split %t, auto_replace %t",
			cfg.Nodes, cfg.Replicas, cfg.Shards, zones, autoSplit, s.autoReplace)
		m := c.Map()
		s.Cluster, s.founders = c, c.Nodes()
		s.copies = min(len(m.Meta.Replicas), len(m.Groups[0].Replicas))
		s.workload = c.StartWorkload(seed.N)
		s.workload.UseTTLs(seed.Source("TTLs"))
		s.writeTables(rng)
		go s.watchStatus(seed.Source("status"))

		s.injectFaults(seed)
		c.Notef("the passing faults have ended")
		s.checkWithLastingFaults(rng)
		c.Notef("the operator ends the lasting faults")
		var cures sync.WaitGroup
		for _, cure := range s.cures {
			cures.Go(cure)
		}
		cures.Wait()
		s.restartMendedNodes()
		c.AwaitConverged()
		s.checkPeaks(seed.Source("peaks"))
		c.AwaitConverged()
		s.workload.Finish()
	})
}

// story is a random run, and what is true about its faults.
type story struct {
	*Cluster
	seed        uint64
	workload    *Workload
	founders    []*Node
	autoReplace bool

	changesReplicas bool // the number of replicas changes during the faults

	adding sync.Mutex // held during NewNode

	mu       sync.Mutex // guards the fields below, and all states
	states   map[*Node]*nodeState
	copies   int      // the fewest replicas that a group may have
	cures    []func() // each ends a lasting fault
	burst    bool     // journals may be truncated during the faults
	removing bool     // a node has been chosen for removal
}

// nodeState is what the faults have done to a node.
type nodeState struct {
	holds   int  // the number of faults that keep it stopped
	starts  int  // how often it has been restarted
	mayExit bool // its disk gives it a reason to stop
	damaged bool // one of its tables is damaged for good
	loss    loss
}

// loss is a lasting fault that may cost a node's votes.
type loss int

const (
	noLoss loss = iota
	dead
	crashLoop
	emptyDisk
	failingDisk
	damagedJournal
)

// update changes a node's state, and returns the result.
func (s *story) update(n *Node, change func(*nodeState)) nodeState {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.states[n] == nil {
		s.states[n] = new(nodeState)
	}
	change(s.states[n])
	return *s.states[n]
}

func (s *story) state(n *Node) nodeState { return s.update(n, func(*nodeState) {}) }

// survivable reports whether every shard must survive the lasting faults. The caller holds mu.
func (s *story) survivable() bool {
	lost, harmed := 0, 0
	for _, state := range s.states {
		if state.loss != noLoss {
			lost++
		}
		if state.loss != noLoss || state.damaged {
			harmed++
		}
	}
	minority := (s.copies - 1) / 2
	if s.burst && lost > 0 { // the only intact replica might need a snapshot
		return harmed <= minority
	}
	return lost <= minority && harmed <= min(minority+1, s.copies-1)
}

// mayHarm records a lasting fault, unless the cluster need not survive it. A node has at most one loss.
func (s *story) mayHarm(n *Node, harm func(*nodeState)) (allowed bool) {
	s.update(n, func(state *nodeState) {
		before := *state
		harm(state)
		allowed = before.loss == noLoss && s.survivable()
		if !allowed {
			*state = before
		}
	})
	return allowed
}

func (s *story) mayLose(n *Node, l loss) bool {
	return s.mayHarm(n, func(state *nodeState) {
		state.loss = l
		state.mayExit = state.mayExit || l != dead && l != crashLoop
	})
}

func (s *story) mayDamage(n *Node) bool {
	return s.mayHarm(n, func(state *nodeState) { state.damaged, state.mayExit = true, true })
}

func (s *story) addCure(cure func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cures = append(s.cures, cure)
}

// hold ends a node's process with stop. It starts again when all faults have released it.
func (s *story) hold(n *Node, stop func()) (release func()) {
	s.update(n, func(state *nodeState) { state.holds++ })
	stop()
	return func() {
		s.update(n, func(state *nodeState) { state.holds-- })
		s.startUnlessHeld(n)
	}
}

func (s *story) startUnlessHeld(n *Node) {
	if s.update(n, func(state *nodeState) { state.starts++ }).holds == 0 {
		n.Start()
	}
}

func (s *story) supervise(n *Node, err error) {
	if !s.state(n).mayExit {
		n.c.Fatalf("%s has stopped although its disk is intact: %v", n, err)
	}
	time.Sleep(restartDelay)
	s.startUnlessHeld(n)
}

// writeTables moves the data from the write buffers to tables, where faults can reach it.
func (s *story) writeTables(rng *rand.Rand) {
	if rng.IntN(2) == 0 {
		s.Must(s.workload.FillJournals())
		time.Sleep(time.Second)
		return
	}
	for _, n := range s.founders {
		n.Stop()
		n.Start()
	}
	s.AwaitHealthy()
}

func (s *story) injectFaults(seed *sim.Seed) {
	var all sync.WaitGroup
	for i := range 3 + seed.Source("faults").IntN(6) {
		rng := seed.Source(fmt.Sprint("fault ", i))
		all.Go(func() {
			sleepUpTo(rng, faultWindow)
			drawFault(rng)(s, oneOf(rng, s.founders...), rng)
		})
	}
	if s.changesReplicas {
		rng := seed.Source("replicas")
		all.Go(func() { s.changeReplicas(rng) })
	}
	if !slices.Contains(revealingSeeds, seed.N) { // its own source leaves the other faults of each seed as they are
		rng := seed.Source("delays")
		all.Go(func() {
			sleepUpTo(rng, faultWindow)
			oneOf(rng, s.slowDisks, s.stallDisks, s.flap)(oneOf(rng, s.founders...), rng)
		})
	}
	if seed.N%absenceEvery == 3 {
		rng := seed.Source("absence")
		sleepUpTo(rng, faultWindow/2)
		s.longAbsence(oneOf(rng, s.founders...), rng)
	}
	all.Wait()
}

// restartMendedNodes clears the warnings about failing disks, which otherwise stay for an hour.
func (s *story) restartMendedNodes() {
	for _, n := range s.Nodes() {
		state, warning := s.state(n), n.Status().DiskFailing
		if warning != "" && !state.mayExit {
			s.Fatalf("the disk of %s is intact, but counts as failing: %s", n, warning)
		}
		if warning != "" || state.loss == failingDisk {
			s.hold(n, n.Stop)()
		}
	}
}

// request makes an operator's call, which faults may defeat.
func (s *story) request(what string, call func(context.Context) error) error {
	err := call(context.Background())
	s.Notef("the operator %s: error %v", what, err)
	return err
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func upTo(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit)))
}

func sleepUpTo(rng *rand.Rand, limit time.Duration) { time.Sleep(upTo(rng, limit)) }

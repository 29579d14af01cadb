package nodesim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A faultKind returns when its passing part is over. It leaves a cure for any lasting part.
type faultKind func(s *story, n *Node, rng *rand.Rand)

func drawFault(rng *rand.Rand) faultKind {
	var all []faultKind
	for _, k := range []struct {
		weight int
		kind   faultKind
	}{
		{3, (*story).crash},
		{1, (*story).crashAll},
		{3, (*story).partition},
		{2, (*story).slowNode},
		{3, (*story).passingReadErrors},
		{2, (*story).fullDisk},
		{1, (*story).burstOfWrites},
		{3, (*story).move},
		{2, (*story).split},
		{1, (*story).drain},
		{3, (*story).damageTable},
		{3, (*story).disturbRepair},
		{1, (*story).damageJournal},
		{1, (*story).failDisk},
		{1, (*story).killForGood},
		{2, (*story).crashInLoop},
		{2, (*story).wipeDisk},
	} {
		all = append(all, slices.Repeat([]faultKind{k.kind}, k.weight)...)
	}
	return oneOf(rng, all...)
}

// letPass waits for the end of a passing fault.
func letPass(rng *rand.Rand) {
	sleepUpTo(rng, oneOf(rng, 3*time.Second, faultWindow, faultWindow, 2*healAfter))
}

func (s *story) crash(n *Node, rng *rand.Rand) {
	defer s.hold(n, oneOf(rng, n.Kill, func() { s.cutPowerInSync(n) }, n.Stop))()
	letPass(rng)
}

// stallJournals returns while the nodes probably have records that are written but not synced.
func stallJournals(nodes ...*Node) {
	const stall = 500 * time.Millisecond
	for _, n := range nodes {
		n.Disk.StallSyncs(Journal, stall+time.Millisecond)
	}
	time.Sleep(stall)
}

// cutPower has its own source, because the number of its draws depends on the order of goroutines.
func (s *story) cutPower(n *Node) {
	n.CutPower(rand.New(rand.NewPCG(s.seed, uint64(s.state(n).starts<<8+slices.Index(s.Nodes(), n)))))
}

func (s *story) cutPowerInSync(n *Node) {
	stallJournals(n)
	s.cutPower(n)
}

// crashAll cuts the power of all founders at the same moment.
func (s *story) crashAll(_ *Node, rng *rand.Rand) {
	stallJournals(s.founders...)
	var releases []func()
	for _, n := range s.founders {
		releases = append(releases, s.hold(n, func() { s.cutPower(n) }))
	}
	for _, i := range rng.Perm(len(releases)) {
		sleepUpTo(rng, 2*time.Second)
		releases[i]()
	}
}

func (s *story) partition(n *Node, rng *rand.Rand) {
	switch other, shape := oneOf(rng, s.founders...), rng.IntN(3); {
	case shape == 0:
		defer s.Unplug(n)()
	case other == n:
		defer s.Partition(n)()
	case shape == 1:
		defer s.Cut(n, other)()
	default:
		defer s.Partition(n, other)()
	}
	letPass(rng)
}

func (s *story) slowNode(n *Node, rng *rand.Rand) {
	if rng.IntN(2) == 0 {
		n.Disk.SlowDown(upTo(rng, 500*time.Millisecond))
		defer n.Disk.SlowDown(0)
	} else {
		n.SlowDown(memnet.Slowdown{Delay: upTo(rng, 150*time.Millisecond), Bandwidth: oneOf(rng, 0, 256<<10)})
		defer n.SlowDown(memnet.Slowdown{})
	}
	time.Sleep(faultWindow)
	letPass(rng)
}

// slowDisks gives all founders slow disks, each of its own speed, and then makes one of them fail.
func (s *story) slowDisks(n *Node, rng *rand.Rand) {
	slowest := oneOf(rng, 50*time.Millisecond, 400*time.Millisecond, time.Second)
	for _, each := range s.founders {
		each.Disk.SlowDown(slowest/4 + upTo(rng, 3*slowest/4))
		defer each.Disk.SlowDown(0)
	}
	sleepUpTo(rng, 3*time.Second)
	oneOf(rng, s.crash, s.partition)(n, rng)
	letPass(rng)
}

// stallDisks stops the syncs of some founders, for less than the time after which a node exits.
func (s *story) stallDisks(n *Node, rng *rand.Rand) {
	length := upTo(rng, 8*time.Second)
	for _, each := range oneOf(rng, []*Node{n}, []*Node{n, oneOf(rng, s.founders...)}, s.founders) {
		each.Disk.Stall(length)
	}
	time.Sleep(length)
}

// flap lets a node fall silent several times.
func (s *story) flap(n *Node, rng *rand.Rand) {
	for range 2 + rng.IntN(3) {
		heal := s.Unplug(n)
		sleepUpTo(rng, 5*time.Second)
		heal()
		sleepUpTo(rng, 5*time.Second)
	}
}

// passingReadErrors is a failover of network storage, which may hit all nodes at once.
func (s *story) passingReadErrors(n *Node, rng *rand.Rand) {
	files := oneOf(rng, Tables, Tables, Journal, AllFiles)
	for _, n := range oneOf(rng, []*Node{n}, s.founders) {
		s.update(n, func(state *nodeState) { state.mayExit = true })
		defer n.Disk.FailReads(files)()
		go s.provokeReads(n)
	}
	letPass(rng)
}

// provokeReads makes a node read its files, although its caches hold all data.
func (s *story) provokeReads(n *Node) {
	_, _ = s.Admin.StartCheck(context.Background(), n.ID()) // another fault may prevent it
}

func (s *story) fullDisk(n *Node, rng *rand.Rand) {
	for _, n := range oneOf(rng, []*Node{n}, []*Node{n}, s.founders) {
		left := oneOf[int64](rng, 0, 4<<20, 12<<20)
		s.update(n, func(state *nodeState) { state.mayExit = state.mayExit || left == 0 })
		n.Disk.Occupy(0)
		n.Disk.Occupy(n.Disk.Free() - left)
		defer n.Disk.Occupy(0)
	}
	letPass(rng)
}

func (s *story) burstOfWrites(*Node, *rand.Rand) {
	if s.mayTruncate() {
		s.Notef("the burst ends: error %v", s.workload.FillJournals())
	}
}

// mayTruncate records that journals will be truncated, unless the cluster need not survive that.
func (s *story) mayTruncate() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.burst = true
	s.burst = s.survivable()
	return s.burst
}

// longAbsence lets a node miss a truncation, but less than its shards hold, so it needs the kept log.
func (s *story) longAbsence(n *Node, rng *rand.Rand) {
	if !s.mayTruncate() || s.workload.Import("present", 2) != nil {
		return
	}
	if rng.IntN(3) == 0 {
		defer s.Unplug(n)()
	} else {
		defer s.hold(n, oneOf(rng, n.Kill, n.Stop))()
	}
	s.Notef("the import ends: error %v", s.workload.Import("absent", 9))
	letPass(rng)
}

// move adds a node, removes one, or both. No group gets fewer replicas than the faults count on.
func (s *story) move(n *Node, rng *rand.Rand) {
	target := oneOf(rng, s.founders...)
	defer func() { s.disturb(oneOf(rng, n, target), rng) }()
	spare := len(s.founders) > max(s.cfg.Replicas, 3)
	if !spare || rng.IntN(2) == 0 {
		added := s.startNewNode(rng)
		target = oneOf(rng, target, added)
		err := s.request("adds "+added.Name, func(ctx context.Context) error { return s.Admin.AddNode(ctx, added.Addr) })
		if err != nil || rng.IntN(2) == 0 {
			return
		}
	}
	s.mu.Lock()
	first := !s.removing
	s.removing = true
	s.mu.Unlock()
	if first {
		_ = s.request("removes "+n.Name, func(ctx context.Context) error { return s.Admin.RemoveNode(ctx, n.Name) })
	}
}

func (s *story) startNewNode(rng *rand.Rand) *Node {
	s.adding.Lock()
	n := s.NewNode()
	s.adding.Unlock()
	n.Start()
	go s.workload.readStale(context.Background(), n, rand.New(rand.NewPCG(rng.Uint64(), 0)))
	return n
}

func (s *story) split(n *Node, rng *rand.Rand) {
	shard := sharding.Shard(1 + rng.IntN(s.cfg.Shards))
	_ = s.request(fmt.Sprint("splits shard ", shard), func(ctx context.Context) error {
		_, err := s.Admin.SplitShard(ctx, shard)
		return err
	})
	s.disturb(n, rng)
}

// disturb aims a second fault at a move or a split that has just begun, and may end within milliseconds.
func (s *story) disturb(n *Node, rng *rand.Rand) {
	sleepUpTo(rng, oneOf(rng, 5*time.Millisecond, 200*time.Millisecond, 2*time.Second))
	oneOf(rng, s.crash, s.partition, s.slowNode, s.passingReadErrors, s.fullDisk,
		s.damageTable, s.damageTable, s.killForGood, s.wipeDisk)(n, rng)
}

func (s *story) drain(n *Node, rng *rand.Rand) {
	undrain := func(ctx context.Context) error { return s.Admin.UndrainNode(ctx, n.Name) }
	_ = s.request("drains "+n.Name, func(ctx context.Context) error { return s.Admin.DrainNode(ctx, n.Name) })
	letPass(rng)
	_ = s.request("undrains "+n.Name, undrain)
	s.addCure(func() { s.insist("undrains", n, undrain) })
}

// insist repeats a call about a node until it succeeds, or the node is no member.
func (s *story) insist(verb string, n *Node, call func(context.Context) error) {
	what := verb + " " + n.Name
	s.Await("the operator "+what, Patience, func() error {
		if !s.isMember(n) {
			return nil
		}
		return call(context.Background())
	})
	s.Notef("the operator %s", what)
}

func (s *story) isMember(n *Node) bool {
	_, member := s.Map().Node(n.ID())
	return member
}

func (s *story) damageTable(n *Node, rng *rand.Rand) {
	if s.mayDamage(n) {
		s.damageFile(n, Tables, rng)
	}
}

func (s *story) damageFile(n *Node, files Files, rng *rand.Rand) {
	if rng.IntN(3) == 0 {
		s.addCure(n.Disk.FailSector(files, rng))
	} else {
		n.Disk.FlipBit(files, rng)
	}
	if rng.IntN(4) > 0 {
		s.provokeReads(n)
	}
}

// disturbRepair aims a second fault at a repair, which is too short to be hit by chance.
func (s *story) disturbRepair(n *Node, rng *rand.Rand) {
	s.damageTable(n, rng)
	if !s.state(n).damaged {
		return
	}
	n.SlowDown(memnet.Slowdown{Bandwidth: 128 << 10})
	defer n.SlowDown(memnet.Slowdown{})
	s.provokeReads(n)
	early := rng.IntN(3) == 0
	due := func(r coordinator.ShardStatus) bool {
		if r.Damage == nil || r.Leader == "" || r.Leader == n.ID() {
			return false
		}
		return early || r.Damage.Rebuilding || strings.Contains(r.Damage.Waiting, "to send a copy")
	}
	for end := time.Now().Add(2 * healAfter); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		replicas := n.Status().Shards
		if i := slices.IndexFunc(replicas, due); i >= 0 {
			s.Notef("the repair of shard %d on %s is disturbed", replicas[i].Shard, n)
			if leader := s.Node(replicas[i].Leader); rng.IntN(2) == 0 {
				s.killForGood(leader, rng)
			} else {
				oneOf(rng, s.crash, s.move, s.split, s.partition)(oneOf(rng, n, leader), rng)
			}
			return
		}
	}
}

// damageJournal may hit a header, without which the node cannot start. It then needs a new disk.
func (s *story) damageJournal(n *Node, rng *rand.Rand) {
	if !s.mayLose(n, damagedJournal) {
		return
	}
	s.damageFile(n, Journal, rng)
	s.addCure(func() {
		s.hold(n, n.Stop)()
		if n.Running() == nil {
			s.restartEmpty(n)
			s.readmit(n)
		}
	})
}

// failDisk damages new tables too, so that no repair lasts.
func (s *story) failDisk(n *Node, rng *rand.Rand) {
	if !s.mayLose(n, failingDisk) {
		return
	}
	if rng.IntN(2) == 0 {
		s.addCure(n.Disk.FailSectors(Tables, 0, 1))
	} else {
		s.repeatUntilCured(2*time.Second, func(context.Context) { n.Disk.FlipBit(Tables, rng) })
	}
	s.provokeReads(n)
}

func (s *story) repeatUntilCured(pause time.Duration, fault func(context.Context)) {
	ctx, stop := context.WithCancel(context.Background())
	var loop sync.WaitGroup
	loop.Go(func() {
		for wait.For(ctx, pause) {
			fault(ctx)
		}
	})
	s.addCure(func() {
		stop()
		loop.Wait()
	})
}

func (s *story) killForGood(n *Node, rng *rand.Rand) {
	if !s.mayLose(n, dead) {
		return
	}
	release := s.hold(n, n.Kill)
	replace := func() {
		heir := s.startNewNode(rng)
		s.insist("replaces", n, func(ctx context.Context) error { return s.Admin.ReplaceNode(ctx, n.Name, heir.Addr) })
	}
	s.addCure(oneOf(rng, release, replace))
}

func (s *story) crashInLoop(n *Node, rng *rand.Rand) {
	if !s.mayLose(n, crashLoop) {
		return
	}
	up, down := time.Second+upTo(rng, 2*time.Second), restartDelay+upTo(rng, faultWindow)
	s.repeatUntilCured(up, func(ctx context.Context) {
		defer s.hold(n, n.Kill)()
		wait.For(ctx, down)
	})
}

func (s *story) wipeDisk(n *Node, _ *rand.Rand) {
	if s.mayLose(n, emptyDisk) {
		s.restartEmpty(n)
		s.addCure(func() { s.readmit(n) })
	}
}

func (s *story) restartEmpty(n *Node) {
	defer s.hold(n, n.Kill)()
	n.Disk.Wipe()
	time.Sleep(time.Second)
}

// readmit lets a node with an empty disk take its own place.
func (s *story) readmit(n *Node) {
	if !s.autoReplace {
		s.insist("readmits", n, func(ctx context.Context) error { return s.Admin.ReplaceNode(ctx, n.Name, n.Addr) })
	}
}

//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

// Nemesis injects faults in rounds. The faults of a round overlap. After the last one is
// undone, there is a short time without faults, which mostly starts when every shard
// accepts writes again. The seed determines the faults and their lengths, but not what
// the cluster is doing at that time.
type Nemesis struct {
	// Nodes are the running nodes, and Spares those that can be added. Run moves nodes from one to the other.
	Nodes, Spares []*testbed.Node
	// Admin splits shards, and adds and removes nodes; if nil, the layout stays as it is.
	Admin *client.Client
	// Health lists the allowed kinds of health.go. They need Admin, and the setting HealAfter.
	Health []string
	// Upgrade, if not nil, ends the time of Releases. It restarts the nodes, and returns when
	// the cluster has the newest format version. It is called once, between two rounds, after UpgradeAfter.
	Upgrade      func(ctx context.Context, nodes []*testbed.Node) error
	UpgradeAfter time.Duration
	// Net is the network between nodes and clients; nil for the machine's own, which
	// must not be changed.
	Net testbed.Network
	// Releases are other builds of manykv, which nodes can run too.
	Releases []testbed.Program
	// Clock reports whether the nodes' wall clocks can be set (Node.SetClock).
	Clock bool
	// Certificates are the nodes' and clients' certificates; if nil, they are not replaced.
	Certificates *testbed.Certificates
	// Leaders returns the node that leads each shard, as far as is known.
	Leaders func(ctx context.Context) map[uint32]string
	// Replace makes a node with an emptied data directory replace itself, and returns when
	// it has caught up. Required if nodes have disks.
	Replace func(ctx context.Context, node *testbed.Node) error
	// Recovered waits until every shard accepts writes. When its context ends, it returns why
	// they do not. If nil, the nemesis never waits for this.
	Recovered func(ctx context.Context) error
	// AwaitQuick, if not nil, then waits until writes are quick again, or until its context ends. Otherwise the
	// next round could begin while the cluster still works off this one.
	AwaitQuick func(ctx context.Context)
	// Burst makes clients store data at the documented limits, and calls stored. The clients then change and delete
	// that data. It fails if they see a wrong result or cannot delete. It needs Recovered; if nil, no fault uses it.
	Burst func(ctx context.Context, stored func() error) error
	// Now is the clock for the times in records.
	Now  func() int64
	Seed uint64
	// Kinds are the names of the faults to inject; default: all that are possible, except
	// AllJournals and those with a burst.
	Kinds []string
	// AtOnce is the maximum number of faults in a round; default 1.
	AtOnce int
	// First is a kind that is injected once, alone, in the first round; may be "".
	First string
	// FirstDone, if not nil, is called after it.
	FirstDone func()
	// HealthDone, if not nil, is called after each round once every kind in Health has had its turn.
	HealthDone func()

	possible []kind
	owed     []kind          // kinds that come before random ones, so that short runs have them too
	own      testbed.Program // what all nodes run at first
	founders int             // the number of Nodes that founded the cluster; they come first

	// These fields, Nodes and Spares change only while no fault, or the first of a round alone, is running.
	leaving map[*testbed.Node]bool
	targets []sharding.Shard // shards whose leaders the round's faults prefer

	mu     sync.Mutex // guards the fields below
	held   map[string]bool
	doing  map[*injection]string // faults in progress, and their kinds
	faults []Record
	skips  int // faults that were skipped with errTaken
}

// Run injects faults until ctx ends. When it returns, all faults are undone, and all nodes run
// their original program again.
func (n *Nemesis) Run(ctx context.Context) ([]Record, error) {
	n.own = n.Nodes[0].Program
	n.founders = len(n.Nodes)
	n.leaving = make(map[*testbed.Node]bool)
	n.mu.Lock() // another goroutine may already be calling Progress
	n.held, n.doing = make(map[string]bool), make(map[*injection]string)
	n.mu.Unlock()
	random := rand.New(rand.NewPCG(n.Seed, 0))
	if err := n.choose(); err != nil {
		return nil, err
	}
	began, round := time.Now(), 0
	for ; wait.For(ctx, between(random, quietTime, longestQuiet)); round++ {
		if n.Upgrade != nil && time.Since(began) >= n.UpgradeAfter {
			if err := n.upgrade(ctx, round); err != nil {
				return n.faults, err
			}
			continue
		}
		err := errors.Join(n.round(ctx, round, n.plan(random, round)), n.deaths(), n.Retire(ctx))
		if random.IntN(3) > 0 && err == nil { // otherwise the next round starts before the cluster has recovered
			n.awaited(round)
			err = n.recovered(ctx)
		}
		if round == 0 && n.FirstDone != nil {
			n.FirstDone()
		}
		if n.HealthDone != nil && n.Upgrade == nil && !slices.ContainsFunc(n.owed, func(k kind) bool { return TestsHealth(k.name) }) {
			n.HealthDone()
		}
		if err != nil {
			return n.faults, err
		}
	}
	if n.Upgrade != nil {
		err := n.upgrade(ctx, round)
		return n.faults, err
	}
	return n.faults, n.restoreVersions()
}

// awaited marks the faults of a round after which the nemesis waited until every shard
// accepted writes.
func (n *Nemesis) awaited(round int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.faults {
		if n.faults[i].Round == round {
			n.faults[i].Awaited = true
		}
	}
}

// recovered waits until every shard accepts writes again. Otherwise, with faults in quick
// succession, no writes would be acknowledged in between that could be lost.
func (n *Nemesis) recovered(ctx context.Context) error {
	if n.Recovered == nil {
		return nil
	}
	within, cancel := context.WithTimeout(ctx, stuckTime)
	defer cancel()
	before := testbed.CPUTimeNow()
	if err := n.Recovered(within); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%v after all faults were undone%s: %w", stuckTime, testbed.CPUTimeNow().StealSince(before), err)
	}
	if n.AwaitQuick != nil {
		n.AwaitQuick(within)
	}
	return nil
}

// choose selects the kinds of faults that are possible.
func (n *Nemesis) choose() error {
	known := slices.Sorted(slices.Values(Names()))
	n.findPossible()
	for _, name := range append(slices.Clone(n.Kinds), n.First) {
		if name != "" && !slices.Contains(known, name) {
			return fmt.Errorf("nemesis: unknown fault %q, want one of %q", name, known)
		}
	}
	if len(n.possible) == 0 && n.Upgrade == nil {
		return fmt.Errorf("nemesis: none of the faults %q is possible with this setup", n.Kinds)
	}
	return nil
}

// findPossible sets the kinds that can be injected from now on.
func (n *Nemesis) findPossible() {
	n.possible, n.owed = nil, nil
	for _, k := range kinds() {
		if !n.can(k.needs) || n.Kinds != nil && !slices.Contains(n.Kinds, k.name) {
			continue
		}
		if TestsHealth(k.name) && !slices.Contains(n.Health, k.name) {
			continue
		}
		if !repairs(k.name) || n.Kinds != nil {
			n.possible = append(n.possible, k)
		}
		if opensRound(k.name) && k.name != RemoveNode || k.needs&needsBurst != 0 {
			n.owed = append(n.owed, k)
		}
	}
}

// HealthKinds returns the health faults that a run must include. Call it after Run.
func (n *Nemesis) HealthKinds() (names []string) {
	for _, k := range kinds() {
		if slices.Contains(n.Health, k.name) && n.can(k.needs) {
			names = append(names, k.name)
		}
	}
	return names
}

func (n *Nemesis) can(needs need) bool {
	const five = 5
	return (needs&needsNet == 0 || n.Net != nil) &&
		(needs&needsDisks == 0 || n.Nodes[0].Disk != nil) &&
		(needs&needsPoints == 0 || n.Nodes[0].Program.Points != nil) &&
		(needs&needsReleases == 0 || n.Releases != nil) &&
		(needs&needsCertificates == 0 || n.Certificates != nil) &&
		(needs&needsClock == 0 || n.Clock) &&
		(needs&needsAdmin == 0 || n.Admin != nil) &&
		(needs&needsProgram == 0 || n.Nodes[0].Program.Path != "") &&
		(needs&needsBurst == 0 || n.Burst != nil) &&
		(needs&(needsHealth|needsCurrent) == 0 || n.Releases == nil) &&
		(needs&needsNaming == 0 || n.Kinds != nil) &&
		(needs&needsFive == 0 || len(n.Nodes) >= five)
}

// planned is a fault to be injected.
type planned struct {
	kind  kind
	after time.Duration // delay from the start of the round, or from when the first fault has released the others
	seed  uint64
	// release lets the round's later faults begin.
	release func()
}

// plan chooses the faults of a round. Only the first can change the layout or test health; if it
// does, at least one other follows.
func (n *Nemesis) plan(random *rand.Rand, round int) []planned {
	if round == 0 && n.First != "" {
		for _, k := range kinds() {
			if k.name == n.First {
				return []planned{{kind: k, seed: random.Uint64()}}
			}
		}
	}
	if len(n.possible) == 0 { // only health faults are left, or only exchanges were chosen
		return nil
	}
	first := draw(random, n.possible)
	if len(n.owed) > 0 {
		first, n.owed = n.owed[0], n.owed[1:]
	}
	latest := latestBegin
	if splits(first.name) {
		latest = latestInSplit
	}
	others := slices.DeleteFunc(slices.Clone(n.possible), func(k kind) bool { return opensRound(k.name) })
	faults := []planned{{kind: first, seed: random.Uint64()}}
	for len(faults) < n.AtOnce && len(others) > 0 && (random.IntN(2) == 0 || len(faults) == 1 && opensRound(first.name)) {
		faults = append(faults, planned{kind: draw(random, others), after: between(random, 0, latest), seed: random.Uint64()})
	}
	return faults
}

// draw chooses a random kind by weight.
func draw(random *rand.Rand, kinds []kind) kind {
	total := 0
	for _, k := range kinds {
		total += k.weight
	}
	at := random.IntN(total)
	for _, k := range kinds {
		at -= k.weight
		if at < 0 {
			return k
		}
	}
	panic("unreachable: at is less than the total")
}

// deaths returns an error if nodes exited by themselves: the run is then over.
func (n *Nemesis) deaths() error {
	var errs []error
	for _, node := range n.Nodes {
		errs = append(errs, node.Deaths())
	}
	return errors.Join(errs...)
}

func (n *Nemesis) round(ctx context.Context, round int, faults []planned) error {
	n.targets = nil
	var all errgroup.Group
	for _, p := range faults {
		released := make(chan struct{})
		p.release = sync.OnceFunc(func() { close(released) })
		all.Go(func() error {
			defer p.release()
			if !wait.For(ctx, p.after) {
				return nil
			}
			return n.do(ctx, round, p)
		})
		if opensRound(p.kind.name) {
			<-released
		}
	}
	return all.Wait()
}

// do injects and undoes one fault, unless another one holds what it needs.
func (n *Nemesis) do(ctx context.Context, round int, p planned) error {
	j := &injection{n: n, ctx: ctx, rand: rand.New(rand.NewPCG(p.seed, 0)), record: Record{Kind: p.kind.name, Round: round}, release: p.release}
	n.mu.Lock()
	n.doing[j] = p.kind.name
	n.mu.Unlock()
	err := p.kind.do(j)
	j.record.End = n.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.doing, j)
	for _, what := range j.held {
		delete(n.held, what)
	}
	if errors.Is(err, errTaken) {
		n.skips++
		return nil
	}
	n.faults = append(n.faults, j.record)
	if err != nil {
		return fmt.Errorf("%s %v: %w", j.record.Kind, j.record.Nodes, err)
	}
	return nil
}

// Progress returns the number of faults so far, and those in progress.
func (n *Nemesis) Progress() (faults int, doing []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.faults), slices.Sorted(maps.Values(n.doing))
}

// Skipped returns how many faults were skipped because another one held what they
// needed.
func (n *Nemesis) Skipped() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.skips
}

// between returns a random duration within a range.
func between(random *rand.Rand, shortest, longest time.Duration) time.Duration {
	return shortest + time.Duration(random.Int64N(int64(longest-shortest)))
}

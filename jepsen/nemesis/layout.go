//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

// The faults that change a cluster's layout: its shards and its nodes. Such a change comes first in its round, and the
// other faults begin as soon as the cluster has accepted it. The cluster completes it by itself, often during later
// rounds.

const (
	// maxShards is where faults stop requesting splits, because all replicas share the machine's processors.
	maxShards = 32
	// acceptTime is how long a cluster may take to accept a new or leaving node.
	acceptTime = time.Minute
	// replayPoint is reached only by a node that starts and has lost a new shard's state.
	replayPoint = "cluster.birth.replayed"
)

// splitShard splits a random shard, and lasts until the map has the new one.
func (j *injection) splitShard() error {
	g, err := j.reserve(func(*sharding.Group) bool { return true })
	if g != nil {
		j.awaitChange(func(m *sharding.Map) bool { return m.Group(g.Shard).Range != g.Range })
	}
	return err
}

// crashInSplit makes a node crash at one of the steps of a split, and half of the time again when it restarts.
func (j *injection) crashInSplit() error {
	node, at := j.node(), j.rand.Uint64()
	if m, err := j.layout(); err != nil || len(m.Groups) >= maxShards || !holdsData(m, node) || j.n.leaving[node] {
		return errTaken
	}
	if err := j.holdNodesWithDisks(node); err != nil {
		return err
	}
	points := slices.DeleteFunc(slices.Clone(node.Program.Points), func(point string) bool {
		return point == replayPoint || !strings.HasPrefix(point, "cluster.split.") && !strings.HasPrefix(point, "cluster.birth.")
	})
	if len(points) == 0 {
		return fmt.Errorf("%v has no crash points in splits", node.Program)
	}
	point := points[at%uint64(len(points))]
	if err := arm(node, point, 1); err != nil {
		return err
	}
	_, refused := j.reserve(func(g *sharding.Group) bool { return g.Holds(sharding.NodeID(node.Name)) })
	j.detail("%s; %s: %s", j.record.Detail, point, reached(node))
	if err := switchOff(node); err != nil {
		return err
	}
	if j.rand.IntN(2) == 0 {
		if err := arm(node, replayPoint, 1); err != nil {
			return err
		}
		j.detail("%s; %s: %s", j.record.Detail, replayPoint, reached(node))
		if err := switchOff(node); err != nil {
			return err
		}
	}
	j.wait(shortestDown, longestDown)
	if err := node.Start(); err != nil {
		return err
	}
	return refused
}

// switchOff kills a node, which loses its unsynced data if it has a disk that can fail.
func switchOff(node *testbed.Node) error {
	if err := testbed.KillNodes(node); err != nil || node.Disk == nil {
		return err
	}
	_, err := node.Disk.PowerCut()
	return err
}

// reserve begins to split a suitable shard, and returns its group as it was before. A cluster refuses
// splits for a while after a fault and during other changes, so it retries. If that doesn't help, the fault is void.
func (j *injection) reserve(suits func(*sharding.Group) bool) (*sharding.Group, error) {
	ctx, cancel := context.WithTimeout(j.ctx, stuckTime)
	defer cancel()
	var asked *sharding.Group // the group before the last request, whose answer may have been lost
	err := testbed.Poll(ctx, func() error {
		m, err := j.layout()
		switch {
		case err != nil:
			return err
		case asked != nil && (m.Group(asked.Shard).Child != 0 || m.Group(asked.Shard).Range != asked.Range):
			return nil
		case len(m.Groups) >= maxShards:
			asked = nil
			return nil
		}
		groups := slices.DeleteFunc(slices.Clone(m.Groups), func(g sharding.Group) bool {
			return g.Moving() || g.Child != 0 || g.Range.Slots() < 2*testbed.MinProbedSlots || !suits(&g)
		})
		if len(groups) == 0 {
			return errors.New("no shard is suitable")
		}
		asked = &groups[j.rand.IntN(len(groups))]
		attempt, cancel := context.WithTimeout(ctx, testbed.RequestTime)
		defer cancel()
		_, err = j.n.Admin.SplitShard(attempt, asked.Shard)
		return err
	})
	switch {
	case err == nil && asked == nil, err != nil && j.ctx.Err() != nil:
		return nil, errTaken
	case err != nil:
		j.record.Begin, j.record.Void = j.n.Now(), true
		j.detail("refused: %v", err)
		return nil, nil
	}
	j.detail("shard %d", asked.Shard)
	j.accepted(asked.Shard, asked.Shard, sharding.Meta)
	return asked, nil
}

// addNode adds a node, and lasts until it has its replicas.
func (j *injection) addNode() error {
	node, err := j.joinSpare()
	if err != nil {
		return err
	}
	j.accepted(sharding.Meta)
	j.awaitChange(func(m *sharding.Map) bool { return holdsData(m, node) && testbed.Settled(m) == nil })
	return nil
}

// joinSpare starts a spare node and adds it, as docs/operations.md describes. A node that has been a
// member before returns with its old data directory or with an empty one.
func (j *injection) joinSpare() (*testbed.Node, error) {
	n := j.n
	if len(n.Spares) == 0 {
		return nil, errTaken
	}
	node := n.Spares[0]
	n.Nodes, n.Spares = append(slices.Clone(n.Nodes), node), n.Spares[1:]
	j.names(node)
	switch {
	case node.Pid() == 0:
		j.detail("new")
	case j.rand.IntN(2) == 0:
		j.detail("with its old data directory")
	default:
		j.detail("with an emptied data directory")
		if err := node.Wipe(); err != nil {
			return nil, err
		}
	}
	node.Program = n.own
	if err := node.Start(); err != nil {
		return nil, err
	}
	return node, j.repeat(acceptTime, func(ctx context.Context) error { return n.Admin.AddNode(ctx, node.Addr) })
}

// removeNode removes an added node once it has data, so that it can be added again. The founders stay: the clients
// have their addresses.
func (j *injection) removeNode() error {
	n := j.n
	m, err := j.layout()
	if err != nil {
		return errTaken
	}
	added := n.Nodes[n.founders:]
	at := slices.IndexFunc(added, func(node *testbed.Node) bool { return holdsData(m, node) && !n.leaving[node] })
	if at < 0 {
		return errTaken
	}
	node := added[at]
	n.leaving[node] = true
	j.detail("one of %d", len(m.Nodes))
	j.names(node)
	err = j.repeat(acceptTime, func(ctx context.Context) error {
		if m, err := j.layout(); err == nil && !member(m, node) { // after a request whose answer was lost
			return nil
		}
		return n.Admin.RemoveNode(ctx, node.Name)
	})
	if err != nil {
		return err
	}
	j.accepted(sharding.Meta)
	j.awaitChange(func(m *sharding.Map) bool { return !member(m, node) })
	return nil
}

// repeat sends a request about a node until the cluster accepts it, even if the run ends meanwhile.
func (j *injection) repeat(within time.Duration, send func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(j.uncancelled(), within)
	defer cancel()
	return testbed.Poll(ctx, func() error {
		attempt, cancel := context.WithTimeout(ctx, testbed.RequestTime)
		defer cancel()
		return send(attempt)
	})
}

// accepted lets the round's other faults begin. They prefer the leaders of the shards that carry out the change.
func (j *injection) accepted(targets ...sharding.Shard) {
	j.n.targets, j.record.Begin = targets, j.n.Now()
	j.release()
}

// awaitChange waits until a change is complete, but no longer than other faults last.
func (j *injection) awaitChange(complete func(*sharding.Map) bool) {
	for end := time.Now().Add(longestCut); time.Now().Before(end) && wait.For(j.ctx, ask/4); {
		if m, err := j.layout(); err == nil && complete(m) {
			return
		}
	}
	j.detail("%s; still in progress", j.record.Detail)
}

// layout returns the cluster's map.
func (j *injection) layout() (*sharding.Map, error) { return j.n.layout(j.uncancelled()) }

func (n *Nemesis) layout(ctx context.Context) (*sharding.Map, error) {
	ctx, cancel := context.WithTimeout(ctx, electionTime)
	defer cancel()
	return n.Admin.Nodes(ctx)
}

// Retire stops the nodes that have left the cluster, and makes them spares again.
func (n *Nemesis) Retire(ctx context.Context) error {
	if len(n.leaving) == 0 {
		return nil
	}
	m, err := n.layout(ctx)
	if err != nil {
		return nil //nolint:nilerr // the next round looks again
	}
	var errs []error
	for _, node := range n.Nodes {
		if n.leaving[node] && !member(m, node) {
			errs = append(errs, node.Stop(testbed.StopTime))
			n.Spares = append(n.Spares, node)
			delete(n.leaving, node)
		}
	}
	n.Nodes = slices.DeleteFunc(slices.Clone(n.Nodes), func(node *testbed.Node) bool { return slices.Contains(n.Spares, node) })
	return errors.Join(errs...)
}

func member(m *sharding.Map, node *testbed.Node) bool {
	_, ok := m.Node(sharding.NodeID(node.Name))
	return ok
}

// holdsData reports whether a node has a complete replica of a data shard.
func holdsData(m *sharding.Map, node *testbed.Node) bool {
	return slices.ContainsFunc(m.Groups, func(g sharding.Group) bool { return slices.Contains(g.Replicas, sharding.NodeID(node.Name)) })
}

// Growth counts the changes of a cluster's layout during a run.
type Growth struct {
	// Splits is the number of new shards. Faults asked for Requested of them; the cluster decided on the others.
	Splits    int `json:"splits"`
	Requested int `json:"splits_requested"`
	// Added counts nodes that joined and got replicas, and Removed those that left again.
	Added   int `json:"nodes_added"`
	Removed int `json:"nodes_removed"`
	// Disturbed is the number of requested changes during which another fault was active.
	Disturbed int `json:"disturbed"`
	Refused   int `json:"splits_refused"`
}

// GrowthOf counts what has happened between a cluster's first map and its last, in which no change is in progress.
func GrowthOf(first, last *sharding.Map, faults []Record) Growth {
	g := Growth{Splits: len(last.Groups) - len(first.Groups)}
	for _, f := range faults {
		switch {
		case !ChangesLayout(f.Kind):
			continue
		case f.Void:
			g.Refused++
			continue
		case splits(f.Kind):
			g.Requested++
		case f.Kind == RemoveNode:
			g.Removed++
		}
		if f.Kind == SplitCrash || slices.ContainsFunc(faults, func(other Record) bool {
			return other.Round == f.Round && !ChangesLayout(other.Kind) && other.Begin < f.End
		}) {
			g.Disturbed++
		}
	}
	g.Added = len(last.Nodes) - len(first.Nodes) + g.Removed
	return g
}

// Missing returns an error if one of the chosen kinds of faults has never changed the layout.
func (g Growth) Missing(chosen []string) error {
	var errs []error
	if slices.ContainsFunc(chosen, splits) && min(g.Requested, g.Splits) == 0 {
		errs = append(errs, fmt.Errorf("no fault has split a shard, and %d were refused", g.Refused))
	}
	if slices.Contains(chosen, AddNode) && g.Added == 0 {
		errs = append(errs, errors.New("no node was added"))
	}
	return errors.Join(errs...)
}

func (g Growth) String() string {
	return fmt.Sprintf("splits: %d (%d requested, %d more refused); nodes added: %d, removed: %d; requested changes that met another fault: %d",
		g.Splits, g.Requested, g.Refused, g.Added, g.Removed, g.Disturbed)
}

//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
)

// injection is a fault in progress.
type injection struct {
	n *Nemesis
	// ctx ends with the run: the fault is then undone immediately.
	ctx    context.Context
	rand   *rand.Rand
	record Record
	held   []string // resources that no other fault may use meanwhile
	// release lets the round's other faults begin, if they wait for this one.
	release func()
}

// errTaken is returned if another fault holds what this one needs, or if there is nothing to do.
var errTaken = errors.New("taken by another fault")

// The resources that a fault can hold besides a node's process and disk.
const (
	netResource          = "net"
	certificatesResource = "certificates"
	burstResource        = "burst"
	clockResource        = "clock"     // only one clock is wrong at a time, since two could end TTLs early
	corruptionResource   = "corrupted" // only one fault at a time takes away copies of the data
)

func processOf(node *testbed.Node) string { return "process " + node.Name }
func diskOf(node *testbed.Node) string    { return "disk " + node.Name }

// hold reserves all of the given resources, or none and returns errTaken. The fault begins now.
func (j *injection) hold(what ...string) error {
	j.n.mu.Lock()
	defer j.n.mu.Unlock()
	for _, w := range what {
		if j.n.held[w] {
			return errTaken
		}
	}
	for _, w := range what {
		j.n.held[w] = true
	}
	j.held = append(j.held, what...)
	j.record.Begin = j.n.Now()
	return nil
}

// holdNodes reserves the processes of the nodes that the fault affects.
func (j *injection) holdNodes(nodes ...*testbed.Node) error {
	j.names(nodes...)
	return j.holdEach(processOf, nodes)
}

// holdEach reserves one resource of each node.
func (j *injection) holdEach(resource func(*testbed.Node) string, nodes []*testbed.Node) error {
	var what []string
	for _, node := range nodes {
		what = append(what, resource(node))
	}
	return j.hold(what...)
}

// holdNodesWithDisks reserves the disks and the processes of nodes.
func (j *injection) holdNodesWithDisks(nodes ...*testbed.Node) error {
	if err := j.holdEach(diskOf, nodes); err != nil {
		return err
	}
	return j.holdNodes(nodes...)
}

// holdAndKill reserves the processes of nodes, and kills them simultaneously.
func (j *injection) holdAndKill(nodes ...*testbed.Node) error {
	if err := j.holdNodes(nodes...); err != nil {
		return err
	}
	return testbed.KillNodes(nodes...)
}

// wait waits for a random time within a range, or until the run ends.
func (j *injection) wait(shortest, longest time.Duration) {
	wait.For(j.ctx, between(j.rand, shortest, longest))
}

// node returns a random node.
func (j *injection) node() *testbed.Node { return j.n.Nodes[j.rand.IntN(len(j.n.Nodes))] }

// some returns n random nodes.
func (j *injection) some(n int) []*testbed.Node {
	nodes := make([]*testbed.Node, n)
	for i, at := range j.rand.Perm(len(j.n.Nodes))[:n] {
		nodes[i] = j.n.Nodes[at]
	}
	return nodes
}

// leader returns a random shard and its leader. If no leader is known, it returns a random
// node instead.
func (j *injection) leader() (shard uint32, node *testbed.Node) {
	leaders := j.leaders()
	shard = uint32(j.rand.IntN(max(1, len(leaders))))
	if targets := j.n.targets; targets != nil && j.rand.IntN(3) > 0 {
		shard = uint32(targets[j.rand.IntN(len(targets))])
	}
	if at := slices.IndexFunc(j.n.Nodes, func(node *testbed.Node) bool { return node.Name == leaders[shard] }); at >= 0 {
		return shard, j.n.Nodes[at]
	}
	return shard, j.node()
}

func (j *injection) leaders() map[uint32]string {
	ctx, cancel := context.WithTimeout(j.ctx, ask)
	defer cancel()
	return j.n.Leaders(ctx)
}

// detail sets the description of the fault.
func (j *injection) detail(format string, a ...any) { j.record.Detail = fmt.Sprintf(format, a...) }

// uncancelled returns a context for work that must be completed even if the run ends.
func (j *injection) uncancelled() context.Context { return context.WithoutCancel(j.ctx) }

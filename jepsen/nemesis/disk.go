//go:build linux

package nemesis

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/throttle"
)

func (j *injection) powerOne() error { return j.powerCut(j.node()) }

func (j *injection) powerAll() error { return j.powerCut(j.n.Nodes...) }

// powerCut kills nodes, discards unsynced data on their disks, and starts them again.
func (j *injection) powerCut(nodes ...*testbed.Node) error {
	if err := j.holdNodesWithDisks(nodes...); err != nil {
		return err
	}
	if err := j.cutPower(nodes); err != nil {
		return err
	}
	return testbed.StartNodes(nodes...)
}

// powerCutOnSlowDisks cuts the power of all nodes while only one of them syncs quickly, and starts that one last.
// The others then elect leaders without it, and lose any write that was acknowledged before it was on two disks.
func (j *injection) powerCutOnSlowDisks() error {
	const before, election = time.Second, 4 * time.Second
	if err := j.holdNodesWithDisks(j.n.Nodes...); err != nil {
		return err
	}
	quick := j.node()
	slow := slices.DeleteFunc(slices.Clone(j.n.Nodes), func(n *testbed.Node) bool { return n == quick })
	heal, err := j.slowSyncs(slow, 50*time.Millisecond, 250*time.Millisecond)
	wait.For(j.ctx, before)
	err = errors.Join(err, j.cutPower(j.n.Nodes))
	heal()
	if err := errors.Join(err, testbed.StartNodes(slow...)); err != nil {
		return err
	}
	wait.For(j.ctx, election)
	return quick.Start()
}

// cutPower kills nodes that the injection holds, discards unsynced data on their disks, and leaves them down for a while.
func (j *injection) cutPower(nodes []*testbed.Node) error {
	if err := errors.Join(testbed.KillNodes(nodes...), j.reboot(nodes)); err != nil {
		return err
	}
	var losses []string
	for _, node := range nodes {
		lost, err := node.Disk.PowerCut()
		if err != nil {
			return fmt.Errorf("power cut of node %s: %w", node.Name, err)
		}
		losses = append(losses, lost.String())
	}
	j.detail("%s", strings.Join(losses, "; "))
	j.wait(shortestDown, longestDown)
	return nil
}

// failing makes a node's disk fail for a while. The node may stop, as it should when a
// write or a sync fails, or hang. Afterwards it is killed and started again. With a power
// cut, the data that a failed sync left unsynced is lost, too.
func (j *injection) failing(begin func(d testbed.Disk) error) error {
	node := j.node()
	if err := j.holdNodesWithDisks(node); err != nil {
		return err
	}
	node.ExpectExit()
	before := node.Disk.Stats()
	if err := begin(node.Disk); err != nil {
		return err
	}
	j.wait(shortestCut, longestCut)
	stopped, after := node.Gone(0), node.Disk.Stats()
	err := node.Signal(syscall.SIGKILL)
	node.Disk.ClearFaults() // a process that hangs in a sync cannot be killed
	if err := errors.Join(err, node.Disk.SetLimit(0), testbed.KillNodes(node)); err != nil {
		return err
	}
	power := j.rand.IntN(2) == 0
	if power {
		if _, err := node.Disk.PowerCut(); err != nil {
			return err
		}
	}
	j.detail("%d operations affected; the node %s; power cut: %v", after.Faults-before.Faults,
		map[bool]string{true: "stopped", false: "went on"}[stopped], power)
	return node.Start()
}

// setting returns a function that injects a fault into a disk.
func setting(f disk.Fault) func(testbed.Disk) error {
	return func(d testbed.Disk) error { return d.SetFault(f) }
}

func (j *injection) writeError() error {
	return j.failing(setting(disk.Fault{On: disk.OnWrite, Err: syscall.EIO, First: j.rand.IntN(2)})) // once, or always
}

func (j *injection) syncError() error {
	return j.failing(setting(disk.Fault{On: disk.OnSync, Err: syscall.EIO, First: j.rand.IntN(2)}))
}

// diskFull leaves less than 1 MiB free on a disk.
func (j *injection) diskFull() error {
	room := j.rand.Int64N(1 << 20)
	return j.failing(func(d testbed.Disk) error { return d.SetLimit(d.Stats().Used + room) })
}

// allFill shrinks all disks until the nodes count them as full and refuse new data. The disks are then too
// small for the nodes' files, so nodes may also stop. Afterwards all are killed and started again.
func (j *injection) allFill() error {
	const (
		freeShare = 20 // less than a node keeps free
		shrinks   = 3  // nodes free most of their reserves when their disks become so small
		noticed   = 600 * time.Millisecond
	)
	nodes := j.n.Nodes
	if err := j.holdNodesWithDisks(nodes...); err != nil {
		return err
	}
	var err error
	for range shrinks {
		for _, node := range nodes {
			node.ExpectExit()
			used := node.Disk.Stats().Used
			err = errors.Join(err, node.Disk.SetLimit(used+used/freeShare))
		}
		wait.For(j.ctx, noticed)
	}
	j.wait(shortestCut, longestCut)
	stopped := 0
	for _, node := range nodes {
		if node.Gone(0) {
			stopped++
		}
		err = errors.Join(err, node.Disk.SetLimit(0))
	}
	j.detail("%d nodes stopped", stopped)
	if err := errors.Join(err, testbed.KillNodes(nodes...)); err != nil {
		return err
	}
	return testbed.StartNodes(nodes...)
}

func (j *injection) hungSync() error {
	return j.failing(setting(disk.Fault{On: disk.OnSync, Hang: true}))
}

// slowSyncs adds the same random delay to every sync of some nodes. The caller must call heal, even after an error.
func (j *injection) slowSyncs(nodes []*testbed.Node, shortest, longest time.Duration) (heal func(), err error) {
	delay := between(j.rand, shortest, longest)
	j.detail("each sync takes %v longer", delay.Round(time.Millisecond))
	for _, node := range nodes {
		err = errors.Join(err, node.Disk.SetFault(disk.Fault{On: disk.OnSync, Delay: delay}))
	}
	return func() { clearFaults(nodes) }, err
}

func clearFaults(nodes []*testbed.Node) {
	for _, node := range nodes {
		node.Disk.ClearFaults()
	}
}

// slowSync makes each sync of a node take long, but not so long that it gives up.
func (j *injection) slowSync() error {
	node := j.node()
	if err := j.hold(diskOf(node)); err != nil {
		return err
	}
	j.names(node)
	heal, err := j.slowSyncs([]*testbed.Node{node}, time.Millisecond, 500*time.Millisecond)
	defer heal()
	if err != nil {
		return err
	}
	j.wait(shortestCut, longestCut)
	return nil
}

// throttled limits the bytes and operations of some disks, or of all. A run would hardly reach the limits of a
// real volume, so they get a fraction of them.
func (j *injection) throttled() error {
	const minDivisor, maxDivisor = 8, 64
	nodes := j.some(1 + j.rand.IntN(len(j.n.Nodes)))
	if err := j.holdEach(diskOf, nodes); err != nil {
		return err
	}
	j.names(nodes...)
	limits := throttle.GP3()
	limits.BytesPerSecond /= float64(minDivisor + j.rand.IntN(maxDivisor-minDivisor))
	limits.OperationsPerSecond /= float64(minDivisor + j.rand.IntN(maxDivisor-minDivisor))
	j.detail("%.1f MiB and %.0f operations a second", limits.BytesPerSecond/(1<<20), limits.OperationsPerSecond)
	defer clearFaults(nodes)
	for _, node := range nodes {
		if err := node.Disk.SetFault(disk.Fault{On: disk.OnRead | disk.OnSync, Throttle: limits}); err != nil {
			return err
		}
	}
	j.wait(longestCut/2, longestCut) // a backlog needs time to build up
	return nil
}

// killOnSlowDisks kills a leader while every sync is slow: the next leader is elected long before it can commit
// anything.
func (j *injection) killOnSlowDisks() error {
	const before = time.Second // by then there are writes that the next leader does not know to be committed
	if err := j.holdEach(diskOf, j.n.Nodes); err != nil {
		return err
	}
	heal, err := j.slowSyncs(j.n.Nodes, 50*time.Millisecond, 250*time.Millisecond)
	defer heal()
	if err != nil {
		return err
	}
	wait.For(j.ctx, before)
	return j.killLeader()
}

// flippedBits flips bits in those files of a stopped node that all its replicas share, so it may
// be unable to repair them (damage.go has the damage that it must repair). When it runs again, it may
// stop, or not serve a replica, but nobody may read wrong data. Afterwards its directory is
// emptied and it replaces itself. Only one node at a time: a majority must be intact.
func (j *injection) flippedBits() error {
	const maxFlips = 8
	node := j.node()
	if j.n.leaving[node] { // it may have left before it can be replaced
		return errTaken
	}
	if err := j.hold(corruptionResource, diskOf(node)); err != nil {
		return err
	}
	if err := j.holdAndKill(node); err != nil {
		return err
	}
	where := []string{"journal/*", "votes.db", "store/MANIFEST-*"}[j.rand.IntN(3)]
	if err := node.ExpectDamage(); err != nil {
		return err
	}
	flips, err := node.Disk.FlipBits(where, 1+j.rand.IntN(maxFlips))
	if err != nil {
		return err
	}
	if err := node.Start(); err != nil {
		return err
	}
	node.ExpectExit()
	j.wait(shortestCut, longestCut)
	j.detail("%d in %s; the node %s", len(flips), where, map[bool]string{true: "stopped", false: "went on"}[node.Gone(0)])
	if err := testbed.KillNodes(node); err != nil {
		return err
	}
	if err := errors.Join(node.Wipe(), node.Start()); err != nil {
		return err
	}
	if err := j.n.Replace(j.uncancelled(), node); err != nil {
		return err
	}
	if j.rand.IntN(2) == 0 {
		return nil
	}
	// The data that it received must survive a power cut.
	if err := switchOff(node); err != nil {
		return err
	}
	j.detail("%s; power cut after it was replaced", j.record.Detail)
	return node.Start()
}

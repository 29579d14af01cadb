//go:build unix

package jepsen

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// The faults of processes.

func (j *injection) killNode() error { return j.kill(j.node()) }

func (j *injection) killLeader() error {
	_, leader := j.leader()
	return j.kill(leader)
}

func (j *injection) killMajority() error { return j.kill(j.some(len(j.n.Nodes)/2 + 1)...) }

func (j *injection) killAll() error { return j.kill(j.n.Nodes...) }

// kill kills nodes simultaneously and starts them again.
func (j *injection) kill(nodes ...*Node) error {
	if err := j.holdNodes(nodes...); err != nil {
		return err
	}
	if err := killTogether(nodes...); err != nil {
		return err
	}
	j.wait(shortestDown, longestDown)
	return startTogether(nodes...)
}

func killTogether(nodes ...*Node) error {
	processes := make([]*Process, len(nodes))
	for i, node := range nodes {
		processes[i] = node.Process
	}
	return Kill(processes...)
}

func startTogether(nodes ...*Node) error {
	var errs []error
	for _, node := range nodes {
		errs = append(errs, node.Start())
	}
	return errors.Join(errs...)
}

func (j *injection) pauseLeader() error {
	_, leader := j.leader()
	if err := j.holdNodes(leader); err != nil {
		return err
	}
	if err := leader.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	j.wait(shortestPause, longestPause)
	return leader.Signal(syscall.SIGCONT)
}

// pauseTwo pauses the leader of a shard, then its successor, and resumes both at the same
// time: two nodes that believe they lead.
func (j *injection) pauseTwo() error {
	shard, first := j.leader()
	if err := j.holdNodes(first); err != nil {
		return err
	}
	if err := first.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	paused := []*Node{first}
	if second := j.successor(shard, first); second != nil && j.hold(processOf(second)) == nil {
		j.fault.Nodes = append(j.fault.Nodes, second.Name)
		if err := second.Signal(syscall.SIGSTOP); err != nil {
			return errors.Join(err, first.Signal(syscall.SIGCONT))
		}
		paused = append(paused, second)
	}
	j.wait(shortestPause, longestPause/2)
	var errs []error
	for _, node := range paused {
		errs = append(errs, node.Signal(syscall.SIGCONT))
	}
	return errors.Join(errs...)
}

// successor waits for the next leader of a shard. It returns nil if none is elected in time.
func (j *injection) successor(shard uint32, after *Node) *Node {
	for end := time.Now().Add(electionTime); time.Now().Before(end); {
		name := j.leaders()[shard]
		for _, node := range j.n.Nodes {
			if node.Name == name && node != after {
				return node
			}
		}
		if !wait.For(j.ctx, ask) {
			return nil
		}
	}
	return nil
}

// stopTime is how long a node may take to exit after SIGTERM: it first hands over its
// shards, which takes longer during other faults.
const stopTime = 30 * time.Second

// rolling restarts one node after the other, as an upgrade does.
func (j *injection) rolling() error {
	if err := j.holdNodes(j.n.Nodes...); err != nil {
		return err
	}
	for _, node := range j.n.Nodes {
		if err := errors.Join(node.Stop(stopTime), node.Start()); err != nil {
			return err
		}
		j.wait(shortestDown, longestDown)
		if j.ctx.Err() != nil {
			return nil
		}
	}
	return nil
}

const (
	// maxPasses limits how often a node passes a crash point before it dies there, as a
	// power of two.
	maxPasses = 8
	// pointTime is how long a node may take to reach a crash point.
	pointTime = 5 * time.Second
)

// crashPoint restarts a node so that it crashes at a named place in the code, then starts it
// again normally.
func (j *injection) crashPoint() error {
	node, at, passes := j.node(), j.rand.Uint64(), 1<<j.rand.IntN(maxPasses)
	if err := j.holdNodes(node); err != nil {
		return err
	}
	points := node.Program.Points // no other fault changes the program of a node that is held
	point := points[at%uint64(len(points))]
	if err := arm(node, point, passes); err != nil {
		return err
	}
	j.detail("%s, pass %d: %s", point, passes, reached(node))
	if err := killTogether(node); err != nil {
		return err
	}
	j.wait(shortestDown, longestDown)
	return node.Start()
}

// arm restarts a node so that it crashes when it has reached a point a number of times.
func arm(node *Node, point string, passes int) error {
	if err := killTogether(node); err != nil {
		return err
	}
	if err := node.StartWith(fmt.Sprintf("MANYKV_CRASH=%s:%d", point, passes)); err != nil {
		return err
	}
	node.expectEnd()
	return nil
}

// reached waits for an armed node to crash, and says whether it did.
func reached(node *Node) string {
	if node.gone(pointTime) {
		return "died"
	}
	return "did not reach it"
}

// clockJump sets a node's wall clock ahead or back, and later corrects it.
func (j *injection) clockJump() error {
	const furthest = 300 * 24 * time.Hour // certificates expire after a year
	node := j.node()
	if err := j.hold("clock " + node.Name); err != nil {
		return err
	}
	j.fault.Nodes = []string{node.Name}
	by := between(j.rand, -30*time.Minute, time.Hour) // certificates are valid from an hour before they were issued
	if j.rand.IntN(2) == 0 {
		by = between(j.rand, 0, furthest)
	}
	j.detail("by %v", by.Round(time.Second))
	if err := node.SetClock(by); err != nil {
		return err
	}
	j.wait(shortestCut, longestCut)
	return node.SetClock(0)
}

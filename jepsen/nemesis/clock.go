//go:build linux

package nemesis

import (
	"errors"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
)

// clockJump sets a node's wall clock ahead or back, and later corrects it.
func (j *injection) clockJump() error {
	node := j.node()
	if err := j.hold(clockResource); err != nil {
		return err
	}
	j.names(node)
	return j.withWrongClock(node, func() error {
		j.wait(shortestCut, longestCut)
		return nil
	})
}

// clockOutage kills all nodes for longer than most TTLs. One of them returns with a wrong wall clock.
func (j *injection) clockOutage() error {
	node := j.node()
	if err := j.hold(clockResource); err != nil {
		return err
	}
	if err := j.holdAndKill(j.n.Nodes...); err != nil {
		return err
	}
	return j.withWrongClock(node, func() error {
		j.wait(shortestDown, 2*longestDown)
		err := testbed.StartNodes(j.n.Nodes...)
		j.wait(shortestCut, longestCut)
		return err
	})
}

// withWrongClock runs a fault while a node's wall clock is wrong.
func (j *injection) withWrongClock(node *testbed.Node, fault func() error) error {
	const (
		furthest   = 300 * 24 * time.Hour // certificates expire after a year
		remembered = 5 * time.Second      // how long a peer may still count the wrong clock
	)
	by := between(j.rand, -30*time.Minute, time.Hour) // certificates are valid from an hour before they were issued
	if j.rand.IntN(2) == 0 {
		by = between(j.rand, 0, furthest)
	}
	j.detail("%s by %v", node.Name, by.Round(time.Second))
	if err := node.SetClock(by); err != nil {
		return err
	}
	err := errors.Join(fault(), node.SetClock(0))
	wait.For(j.ctx, remembered)
	return err
}

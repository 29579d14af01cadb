//go:build linux

package nemesis

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
)

// Certificates are valid for a year, from an hour before they were issued.
const furthestBehind, furthestAhead = 30 * time.Minute, 300 * 24 * time.Hour

// smallestCommonError is the least by which all clocks are wrong together. A backup that starts then adopts a smaller error.
const smallestCommonError = 2 * time.Minute

// clockJump sets a node's wall clock ahead or back, and later corrects it.
func (j *injection) clockJump() error {
	node := j.node()
	if err := j.hold(clockResource); err != nil {
		return err
	}
	j.names(node)
	return j.withWrongClocks([]*testbed.Node{node}, j.clockError(), func() error {
		j.wait(shortestCut, longestCut)
		return nil
	})
}

// clockOutage reboots all machines, which takes longer than most TTLs. One of them returns with a wrong wall clock.
func (j *injection) clockOutage() error {
	node := j.node()
	if err := j.hold(clockResource); err != nil {
		return err
	}
	if err := j.holdAndKill(j.n.Nodes...); err != nil {
		return err
	}
	return j.withWrongClocks([]*testbed.Node{node}, j.clockError(), func() error {
		return errors.Join(j.reboot(j.n.Nodes), j.startAfterOutage())
	})
}

// wrongRestart kills all nodes, and starts them in the same boot while all wall clocks are wrong.
func (j *injection) wrongRestart() error {
	if err := j.hold(clockResource); err != nil {
		return err
	}
	if err := j.holdNodes(j.n.Nodes...); err != nil {
		return err
	}
	if !j.allKnowTheTime() {
		return errTaken
	}
	if err := testbed.KillNodes(j.n.Nodes...); err != nil {
		return err
	}

	by := j.clockError()
	if by.Abs() < smallestCommonError {
		by = smallestCommonError
	}
	return j.withWrongClocks(j.n.Nodes, by, j.startAfterOutage)
}

// allKnowTheTime waits until every replica has heard from a leader. One that has not done so since its reboot
// must trust the wall clocks.
func (j *injection) allKnowTheTime() bool {
	const clockPoll = 1500 * time.Millisecond
	leaderless := func(s coordinator.ShardStatus) bool { return s.Leader == "" }
	unready := func(n client.Status) bool { return n.Err != nil || slices.ContainsFunc(n.Status.Shards, leaderless) }

	ctx, cancel := context.WithTimeout(j.ctx, 2*electionTime)
	defer cancel()
	ready := 0
	for range wait.Every(ctx, clockPoll) {
		ready++
		if nodes, err := j.n.Admin.Status(ctx); err != nil || slices.ContainsFunc(nodes, unready) {
			ready = 0
		}
		if ready == 2 {
			return true
		}
	}
	return false
}

// stepAndReboot sets all wall clocks back shortly before all machines reboot. They return with the right time.
func (j *injection) stepAndReboot() error {
	const stepTime = 3 * time.Second
	if err := j.hold(clockResource); err != nil {
		return err
	}
	if err := j.holdNodes(j.n.Nodes...); err != nil {
		return err
	}

	err := j.withWrongClocks(j.n.Nodes, -between(j.rand, smallestCommonError, furthestBehind), func() error {
		wait.For(j.ctx, stepTime)
		return testbed.KillNodes(j.n.Nodes...)
	})
	return errors.Join(err, j.reboot(j.n.Nodes), testbed.StartNodes(j.n.Nodes...))
}

// sleep suspends all machines for longer than a key may be late.
func (j *injection) sleep() error {
	if err := j.holdNodes(j.n.Nodes...); err != nil {
		return err
	}
	return testbed.Sleep(between(j.rand, 2*longestDown, longestCut), j.n.Nodes...)
}

// reboot gives the machines of killed nodes a new boot, if the nodes can notice that.
func (j *injection) reboot(nodes []*testbed.Node) (err error) {
	if !j.n.Clock {
		return nil
	}
	for _, node := range nodes {
		err = errors.Join(err, node.Reboot())
	}
	return err
}

// startAfterOutage starts all nodes after a while, and lets them run.
func (j *injection) startAfterOutage() error {
	j.wait(shortestDown, 2*longestDown)
	err := testbed.StartNodes(j.n.Nodes...)
	j.wait(shortestCut, longestCut)
	return err
}

// clockError chooses how far a wall clock is ahead.
func (j *injection) clockError() time.Duration {
	if j.rand.IntN(2) == 0 {
		return between(j.rand, 0, furthestAhead)
	}
	return between(j.rand, -furthestBehind, time.Hour)
}

// withWrongClocks runs a fault while the wall clocks of some nodes are ahead.
func (j *injection) withWrongClocks(nodes []*testbed.Node, by time.Duration, fault func() error) error {
	const remembered = 5 * time.Second // how long a peer may still count the wrong clock
	set := func(ahead time.Duration) (err error) {
		for _, node := range nodes {
			err = errors.Join(err, node.SetClock(ahead))
		}
		return err
	}

	j.detail("%s by %v", strings.Join(namesOf(nodes), ", "), by.Round(time.Second))
	if err := set(by); err != nil {
		return err
	}
	err := errors.Join(fault(), set(0))
	wait.For(j.ctx, remembered)
	return err
}

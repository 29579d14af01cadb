//go:build linux

package testbed

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/internal/host/uptime"
)

// clockState is what a node's clock file says.
type clockState struct {
	mu                  sync.Mutex // held until the file is written
	wall, uptime        time.Duration
	boot                int
	sleepFrom, sleepFor time.Duration
}

func (n *Node) changeClocks(change func(*clockState)) error {
	c := &n.clocks
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c)

	text := fmt.Appendf(nil, "%d %d %d %d %d", c.wall, c.uptime, c.boot, c.sleepFrom, c.sleepFor)
	return durable.Replace(n.ClockFile, n.ClockFile+".next", text, 0o644)
}

// SetClock sets how far the node's wall clock is ahead.
func (n *Node) SetClock(ahead time.Duration) error {
	return n.changeClocks(func(c *clockState) { c.wall = ahead })
}

// Reboot starts the node's uptime again, in a new boot. The node must not be running.
func (n *Node) Reboot() error {
	return n.changeClocks(func(c *clockState) { c.boot, c.uptime = c.boot+1, -uptime.System().Now() })
}

// Sleep stops the processes of nodes for a while, during which their monotonic clocks stand still.
func Sleep(length time.Duration, nodes ...*Node) error {
	const notice = time.Second // in which the processes read their files

	var now unix.Timespec
	errs := []error{unix.ClockGettime(unix.CLOCK_MONOTONIC, &now)}
	asleep := time.After(notice)
	for _, n := range nodes {
		errs = append(errs, n.changeClocks(func(c *clockState) { c.sleepFrom, c.sleepFor = time.Duration(now.Nano())+notice, length }))
	}

	<-asleep
	for _, n := range nodes {
		errs = append(errs, n.Signal(syscall.SIGSTOP))
	}
	time.Sleep(length)
	for _, n := range nodes {
		errs = append(errs, n.Signal(syscall.SIGCONT))
	}
	return errors.Join(errs...)
}

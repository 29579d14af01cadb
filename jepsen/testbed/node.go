//go:build linux

package testbed

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Process is one node: a child that can be killed, paused and started again.
// Its methods may be called by one goroutine at a time, Deaths by any.
type Process struct {
	// Name is the node's name.
	Name string
	// Command returns the command that starts the node.
	Command func() *exec.Cmd
	// Thread runs f on a thread that outlives the node: the child is in that thread's
	// namespaces and dies with it. If nil, any thread will do.
	Thread func(f func() error) error

	child *child // nil until the first start

	mu     sync.Mutex // guards deaths
	deaths []error
}

// child is a process from one start to its exit.
type child struct {
	cmd      *exec.Cmd
	began    time.Time
	exited   chan struct{} // closed when the process is gone
	expected atomic.Bool   // set before it is told to exit, so that its exit is expected
}

// Start starts the node. It must not be running.
//
// The kernel kills the child when the thread that started it ends, which is
// when this process does: Go ends a thread only with a goroutine locked to it.
func (p *Process) Start() error { return p.StartWith() }

// StartWith starts the node with more variables in its environment, "NAME=value".
func (p *Process) StartWith(env ...string) error {
	c := &child{cmd: p.Command(), began: time.Now(), exited: make(chan struct{})}
	// The child dies with this process, however that ends, and does not get a terminal's Ctrl-C.
	c.cmd.SysProcAttr = cmp.Or(c.cmd.SysProcAttr, new(syscall.SysProcAttr))
	c.cmd.SysProcAttr.Setpgid, c.cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	if len(env) > 0 {
		c.cmd.Env = append(c.cmd.Environ(), env...)
	}
	start := c.cmd.Start
	if p.Thread != nil {
		start = func() error { return p.Thread(c.cmd.Start) }
	}
	if err := start(); err != nil {
		return fmt.Errorf("start node %s: %w", p.Name, err)
	}
	p.child = c
	go func() {
		if err := c.cmd.Wait(); !c.expected.Load() {
			p.died(err)
		}
		close(c.exited)
	}()
	return nil
}

// died records an unexpected exit of the process.
func (p *Process) died(err error) {
	if err == nil {
		err = errors.New("exit status 0")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deaths = append(p.deaths, fmt.Errorf("node %s exited unexpectedly: %w", p.Name, err))
}

// Deaths returns the unexpected exits of the process; nil if there were none.
func (p *Process) Deaths() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return errors.Join(p.deaths...)
}

// Signal sends a signal. It returns no error if the process is gone: Deaths does.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.child.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("node %s: %v: %w", p.Name, s, err)
	}
	return nil
}

// handlersTime is how long a process may take, on a busy machine, to install its signal handlers.
// Signals that arrive earlier end it.
const handlersTime = 3 * time.Second

// Ask sends a signal that the process handles, after giving it time to install its handlers.
func (p *Process) Ask(s syscall.Signal) error {
	time.Sleep(time.Until(p.child.began.Add(handlersTime)))
	return p.Signal(s)
}

// Kill kills processes simultaneously and waits until they are gone.
func Kill(processes ...*Process) error {
	var errs []error
	for _, p := range processes {
		p.ExpectExit()
		errs = append(errs, p.Signal(syscall.SIGKILL))
	}
	for _, p := range processes {
		<-p.child.exited
	}
	return errors.Join(errs...)
}

// stackDumpTime is how long a process that hangs may take to print its goroutines.
const stackDumpTime = 2 * time.Second

// Stop asks the process to exit, and waits as AwaitExit does.
func (p *Process) Stop(within time.Duration) error {
	if p.child == nil {
		return nil
	}
	p.ExpectExit()
	return errors.Join(p.Signal(syscall.SIGCONT), p.Ask(syscall.SIGTERM), p.AwaitExit(within))
}

// AwaitExit waits for a process that was sent SIGTERM. If it does not exit in time, AwaitExit makes it print its
// goroutines' stacks, and kills it. The error for an unsuccessful exit wraps an *exec.ExitError.
func (p *Process) AwaitExit(within time.Duration) error {
	if !p.Gone(within) {
		late := fmt.Errorf("node %s was killed because it was still running %v after SIGTERM", p.Name, within)
		err := p.Signal(syscall.SIGQUIT)
		p.Gone(stackDumpTime)
		return errors.Join(late, err, Kill(p))
	}
	state := p.child.cmd.ProcessState
	if !state.Success() && state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		return fmt.Errorf("node %s: %w, want exit status 0", p.Name, &exec.ExitError{ProcessState: state})
	}
	return nil
}

// Gone waits until the process is gone, and reports whether this happened in time.
func (p *Process) Gone(within time.Duration) bool {
	select {
	case <-p.child.exited:
	case <-time.After(within):
	}
	select { // both may have been ready
	case <-p.child.exited:
		return true
	default:
		return false
	}
}

// Pid returns the process ID since the last start; 0 if the process has never been started.
func (p *Process) Pid() int {
	if p.child == nil {
		return 0
	}
	return p.child.cmd.Process.Pid
}

// ExpectExit keeps the next exit from counting as unexpected.
func (p *Process) ExpectExit() { p.child.expected.Store(true) }

// Node is one node under test: a process with its address, its directory, and
// perhaps a disk that can fail.
type Node struct {
	*Process
	// Program is what the node runs after its next start.
	Program Program
	Addr    string // host:port
	Redis   string // host:port for Redis clients
	API     string // host:port of the HTTP API
	Dir     string // the data directory
	Disk    Disk   // the disk that holds Dir; nil for the machine's own, which must not fail
	// ClockFile is the file that sets the clocks, for builds that read it (clock.go).
	ClockFile string

	clocks clockState
	log    *os.File // the file with the node's output; nil outside a Cluster
}

// Wipe empties the node's data directory. The node must not be running.
func (n *Node) Wipe() error {
	entries, err := os.ReadDir(n.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(n.Dir, e.Name())); err != nil {
			return err
		}
	}
	return n.markLog(wipedMark)
}

// KillNodes kills nodes simultaneously and waits until they are gone.
func KillNodes(nodes ...*Node) error {
	processes := make([]*Process, len(nodes))
	for i, node := range nodes {
		processes[i] = node.Process
	}
	return Kill(processes...)
}

// StartNodes starts nodes. None of them may be running.
func StartNodes(nodes ...*Node) error {
	var errs []error
	for _, node := range nodes {
		errs = append(errs, node.Start())
	}
	return errors.Join(errs...)
}

// StopTime is how long a node may take to exit after SIGTERM: it first hands over its
// shards, which takes longer during other faults.
const StopTime = 30 * time.Second

// Update restarts a running node with another program, after killing it or stopping it as an
// operator would.
func Update(node *Node, next Program, killed bool) error {
	end := func() error { return node.Stop(StopTime) }
	if killed {
		end = func() error { return Kill(node.Process) }
	}
	if err := end(); err != nil {
		return err
	}
	node.Program = next
	return node.Start()
}

package nodesim

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// retireTime is how long a node that stops may take to hand over its leaderships.
	retireTime = 5 * time.Second
	// stopLimit is how long its whole shutdown may take: the grace period of Kubernetes.
	stopLimit = 30 * time.Second
)

// Node is a machine with a disk, on which at most one process runs.
type Node struct {
	Name, Addr string
	Disk       *Disk
	// Config applies from the next start. The simulation sets DataDir, Logger and Faults.
	Config cluster.Config
	// OnExit is called after a process has failed to start, or has stopped by itself. If it is nil,
	// that fails the run. It applies from the next start.
	OnExit func(error)
	// Probe gives the tests of a package access to its part of the node: see simhost.Host. It applies
	// from the next start.
	Probe func(part any)

	c      *Cluster
	host   netip.Addr
	clocks clocks

	changing wait.Mutex              // held while process is replaced
	process  atomic.Pointer[process] // nil while none runs
}

// process is one run of a node. Goroutines cannot be killed, so a dead process loses its network and
// its disk instead, and then shuts down unobserved.
type process struct {
	net    *memnet.Process
	node   atomic.Pointer[cluster.Node] // nil until cluster.Open has returned
	dead   atomic.Bool
	stop   context.CancelFunc // begins the shutdown
	opened chan struct{}      // closed when cluster.Open has returned
	ended  chan struct{}      // closed when the shutdown is over
	err    error              // why the process failed; valid once it has ended
}

func (n *Node) String() string { return n.Name }

// ID returns the node's name as the map has it.
func (n *Node) ID() sharding.NodeID { return sharding.NodeID(n.Name) }

// Running returns the open node, or nil.
func (n *Node) Running() *cluster.Node {
	if p := n.process.Load(); p != nil {
		return p.node.Load()
	}
	return nil
}

// Status returns what the node would report, even if nobody can reach it. It is zero unless the node runs.
func (n *Node) Status() coordinator.NodeStatus {
	if node := n.Running(); node != nil {
		return node.Status()
	}
	return coordinator.NodeStatus{}
}

// Logged returns the messages that contain a text, from all of the node's processes.
func (n *Node) Logged(text string) (lines []string) {
	all, err := os.ReadFile(n.c.log.Name())
	n.c.Must(err)
	for line := range strings.Lines(string(all)) {
		if _, rest, _ := strings.Cut(line, " "); strings.HasPrefix(rest, n.Name+" ") && strings.Contains(rest, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

// Start starts a process unless one runs, and waits until cluster.Open has returned.
func (n *Node) Start() { <-n.launch().opened }

func (n *Node) launch() *process {
	n.changing.Lock()
	defer n.changing.Unlock()
	if p := n.process.Load(); p != nil {
		return p
	}
	n.c.noteFault("%s starts", n)
	ctx, stop := context.WithCancel(context.Background())
	p := &process{net: n.c.net.NewProcess(n.host), stop: stop, opened: make(chan struct{}), ended: make(chan struct{})}
	cfg, onExit := n.Config, n.OnExit
	cfg.DataDir, cfg.Logger = n.Disk.Dir(), processLog{n, p}.logger()
	cfg.Faults = fault.NewSimulated(simhost.Host{Network: p.net, Disk: mount{n.Disk, p}, Clocks: &n.clocks, Probe: n.Probe})
	n.process.Store(p)
	go func() {
		p.err = p.run(ctx, cfg)
		killed := p.dead.Load()
		close(p.ended)
		switch {
		case killed && p.err == nil:
			n.c.Must(os.RemoveAll(cfg.DataDir))
		case !killed && p.err != nil:
			n.exited(p, onExit)
		}
	}()
	return p
}

// run runs a node until ctx ends or the node fails.
func (p *process) run(ctx context.Context, cfg cluster.Config) error {
	node, err := cluster.Open(cfg)
	p.node.Store(node)
	close(p.opened)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-node.Done():
	}
	p.node.Store(nil)
	retiring, cancel := context.WithTimeout(context.Background(), retireTime)
	defer cancel()
	if p.dead.Load() {
		cancel()
	}
	err = node.Close(retiring)
	return cmp.Or(node.Err(), err)
}

func (n *Node) exited(p *process, onExit func(error)) {
	n.c.noteFault("%s exits: %v", n, p.err)
	n.changing.Lock()
	if n.process.Load() == p {
		n.abandon(p)
	}
	n.changing.Unlock()
	if onExit == nil {
		n.c.Fatalf("%s has stopped by itself: %v", n, p.err)
	}
	onExit(p.err)
}

// Stop shuts the process down as SIGTERM does, if one runs. That flushes its data to tables.
func (n *Node) Stop() {
	n.changing.Lock()
	defer n.changing.Unlock()
	p := n.process.Load()
	if p == nil {
		return
	}
	n.c.noteFault("%s shuts down", n)
	p.stop()
	select {
	case <-p.ended:
	case <-time.After(stopLimit):
		n.c.Fatalf("%s has not shut down within %v", n, stopLimit)
	}
	if p.err != nil {
		n.abandon(p)
	}
	n.process.Store(nil)
}

// Kill ends the process as SIGKILL does, if one runs.
func (n *Node) Kill() {
	n.changing.Lock()
	defer n.changing.Unlock()
	if p := n.process.Load(); p != nil {
		n.c.noteFault("%s is killed", n)
		n.abandon(p)
	}
}

// CutPower is Reboot, after which the disk loses some or all of what is not synced. That includes the
// writes of earlier processes. It can interrupt a sync only after Disk.StallSyncs or Disk.Throttle.
func (n *Node) CutPower(rng *rand.Rand) {
	n.changing.Lock()
	defer n.changing.Unlock()
	n.c.noteFault("%s loses power", n)
	n.c.powerCuts.Add(1)
	if p := n.process.Load(); p != nil {
		n.abandon(p)
	}
	n.clocks.reboot()
	n.c.Must(n.Disk.loseUnsynced(rng))
}

// abandon keeps the files as they are now, and cuts the process off. The caller holds changing.
func (n *Node) abandon(p *process) {
	n.c.freezing.Lock()
	defer n.c.freezing.Unlock()
	synctest.Wait() // all other goroutines now wait, and time stands still while this one runs
	n.c.Must(n.Disk.moveToCopy())
	p.dead.Store(true)
	n.process.Store(nil)
	p.net.Kill()
	p.stop()
}

// SlowDown slows the node's network. The zero value ends that.
func (n *Node) SlowDown(s memnet.Slowdown) {
	n.c.noteFault("the network of %s has the slowdown %+v", n, s)
	n.c.net.SlowDown(n.host, s)
}

package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/host/filelock"
)

// Cluster is a cluster of local processes.
type Cluster struct {
	dir   string
	port  int  // the first port that the user requested
	fresh bool // created by Open
	nodes []*node
	ended chan *node // receives each node that exits; buffered for all

	json bool // Options.JSON

	launch   launch // set by Run
	injector *fault.Injector
	control  *fault.Control
	faults   *faultRunner                // nil without --faults
	faulty   bool                        // set once there may have been a fault
	requests chan *faultRequest          // from `manykv fault`
	deliver  func(context.Context) error // lets the last delayed request arrive; may be nil

	plan  *plan
	ports reservations
	lock  *os.File
}

// Open creates a cluster in a directory, or opens the existing one. given reports whether the user
// set an option. For an existing cluster, ports that were set are changed, and the other options
// must match it. Close the cluster after use.
func Open(dir string, o *Options, given func(option string) bool) (c *Cluster, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	c = &Cluster{dir: dir, port: o.Port, json: o.JSON, injector: fault.NewInjector(), requests: make(chan *faultRequest)}
	c.control = fault.NewControl(c.injector)
	if c.lock, err = lockDir(dir); err != nil {
		return nil, err
	}
	if err := c.prepare(o, given); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.ended = make(chan *node, c.plan.Nodes)
	return c, nil
}

func (c *Cluster) prepare(o *Options, given func(option string) bool) (err error) {
	if c.plan, err = loadPlan(c.dir); err != nil {
		return err
	}
	if o.Faults != nil { // first, so that a mistake leaves no new cluster behind
		nodes := o.Nodes
		if c.plan != nil {
			nodes = c.plan.Nodes
		}
		c.faults = &faultRunner{c: c, seed: o.Faults.Seed}
		if c.faults.schedule, err = newSchedule(*o.Faults, nodes); err != nil {
			return err
		}
	}
	if c.plan == nil {
		c.fresh = true
		if c.plan, err = makePlan(c.dir, o, &c.ports); err != nil {
			return fmt.Errorf("create a cluster in %s: %w", c.dir, err)
		}
		return nil
	}
	if err := c.plan.checkSame(c.dir, o, given); err != nil {
		return err
	}
	if err := c.plan.move(c.dir, o, given, &c.ports); err != nil {
		return err
	}
	return c.checkPorts()
}

// Close releases the ports and the directory's lock.
func (c *Cluster) Close() error { return errors.Join(c.ports.release(), c.lock.Close()) }

// lockDir locks dir until the file is closed.
func lockDir(dir string) (*os.File, error) {
	file := filepath.Join(dir, "up.lock")
	f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	err = filelock.Exclusive(f)
	if errors.Is(err, filelock.ErrLocked) {
		pid, readErr := os.ReadFile(file)
		err := fmt.Errorf("another 'manykv up' (pid %s) runs in %s", strings.TrimSpace(string(pid)), dir)
		return nil, exitcode.Hint(errors.Join(err, readErr, f.Close()), fmt.Sprintf("'manykv server --config %s' restarts a node that has stopped", filepath.Join(dir, "n1.toml")))
	}
	if err == nil {
		err = f.Truncate(0)
	}
	if err == nil {
		_, err = fmt.Fprintln(f, os.Getpid())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", file, err), f.Close())
	}
	return f, nil
}

// start starts all nodes. On Linux they die with the calling
// thread, so that must outlive them. After an error, some of them may be running.
func (c *Cluster) start() error {
	for i := range c.plan.Nodes {
		n := newNode(c.dir, c.plan, i)
		if err := n.start(c.launch, c.ended); err != nil {
			return err
		}
		c.nodes = append(c.nodes, n)
	}
	return nil
}

// running returns the number of running nodes.
func (c *Cluster) running() (running int) {
	for _, n := range c.nodes {
		if n.running() {
			running++
		}
	}
	return running
}

// client returns the configuration for clients of the cluster.
func (c *Cluster) client() (client.Config, error) {
	return client.LoadConfig(filepath.Join(c.dir, ClientFile))
}

package local

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/client/status"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

const (
	// startTimeout is when a start is reported as slow. It is far longer than the elections of a new
	// cluster or the log replay of an existing one.
	startTimeout = 60 * time.Second
	// pollPause follows a poll that failed. It may do so at once, such as with an unreadable client.toml.
	pollPause = time.Second
	// renewEvery is how often certificates are checked. Nodes reload changed files within a minute.
	renewEvery = 12 * time.Hour
)

// Run starts the nodes, prints how to use the cluster once it is ready, and stops the nodes when
// ctx ends.
func (c *Cluster) Run(ctx context.Context, t *terminal.Terminal) error {
	if c.fresh && c.port != AnyPort && c.plan.Ports[0] != c.port {
		t.Err.Printf("port %d is in use: the nodes use other ports, starting at %d\n", c.port, c.plan.Ports[0])
	}
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	// Pdeathsig kills a node when the thread that started it ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c.renewCertificates(t)
	environ, notes := nodeEnvironment(os.Environ())
	for _, note := range notes {
		t.Err.Printf("%s\n", note)
	}
	c.launch = launch{binary: binary, environ: environ, faults: c.injector, scheduled: c.faults != nil}
	if err := c.start(); err != nil {
		_, stopErr := stop(c.nodes, server.StopTimeout)
		return errors.Join(err, stopErr)
	}
	waiting, cancel := context.WithCancel(ctx)
	ready := make(chan *status.View, 1)
	var waits sync.WaitGroup
	waits.Go(func() { c.awaitReady(waiting, t, c.poll, ready) })
	l, listenErr := c.listenForFaults() // before the cluster is announced
	waits.Go(func() {
		if listenErr == nil {
			listenErr = c.serveFaults(waiting, l)
		}
		if listenErr != nil { // some file systems have no sockets
			t.Err.Printf("'manykv fault' cannot reach this cluster: %v\n", listenErr)
		}
	})
	err = c.attend(ctx, t, ready)
	cancel()
	waits.Wait()
	if c.faulty {
		err = errors.Join(err, c.endFaults(ctx, false)) // a paused node could not stop
	}
	return errors.Join(err, c.stop(t))
}

// stop stops all nodes and prints the result.
func (c *Cluster) stop(t *terminal.Terminal) error {
	running, others := c.running(), ""
	for _, n := range c.nodes {
		if !n.running() && n.runsElsewhere() {
			others += ", " + n.process()
		}
	}
	killed, err := stop(c.nodes, server.StopTimeout)
	t.Err.Printf("stopped %s", terminal.Count(running, "node", "nodes"))
	if killed > 0 {
		t.Err.Printf(", %d of them killed after %v", killed, server.StopTimeout)
	}
	t.Err.Printf("\n")
	if others != "" {
		t.Err.Printf("still running, as another command started them: %s\n", strings.TrimPrefix(others, ", "))
	}
	return err
}

// awaitReady sends a view to ready once all running nodes serve requests. If that takes long, it reports what is
// missing, and again whenever that changes.
func (c *Cluster) awaitReady(ctx context.Context, t *terminal.Terminal, poll func(context.Context) (*status.View, error), ready chan<- *status.View) {
	start := time.Now()
	stop := t.Progress(func() string {
		return fmt.Sprintf("waiting for %s to be ready: %.0f s", terminal.Count(len(c.nodes), "node", "nodes"), time.Since(start).Seconds())
	})
	defer stop()
	for reported := ""; ; wait.For(ctx, pollPause) {
		v, err := poll(ctx)
		if ctx.Err() != nil {
			return
		}
		var report strings.Builder
		for _, name := range c.strangers(v) {
			fmt.Fprintf(&report, "%s does not respond: it was added to the cluster, and 'up' does not start it\n", name)
		}
		if err != nil {
			fmt.Fprintf(&report, "%v. The nodes keep running\n", err)
		}
		stop()
		if report.String() != reported {
			t.Err.Printf("%s", report.String())
			reported = report.String()
		}
		if err == nil {
			ready <- v
			return
		}
	}
}

// poll waits up to startTimeout until all running nodes serve requests. The error says what is missing.
func (c *Cluster) poll(ctx context.Context) (v *status.View, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("more than %v", startTimeout))
	defer cancel()
	cfg, err := c.client()
	if err != nil {
		return nil, err
	}
	cl, err := client.Open(ctx, cfg) // waits until ctx ends
	if err != nil {
		return nil, fmt.Errorf("the cluster is not ready: %w", err)
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	return status.AwaitHealthy(ctx, startTimeout, cl, c.dead)
}

// dead returns the nodes for which not to wait: those that have exited, and those that were added
// to the cluster by hand and are not running.
func (c *Cluster) dead(v *status.View) map[sharding.NodeID]bool {
	dead := make(map[sharding.NodeID]bool)
	for _, name := range c.strangers(v) {
		dead[name] = true
	}
	for _, n := range c.nodes {
		if !n.running() {
			dead[sharding.NodeID(n.name)] = true
		}
	}
	return dead
}

// strangers returns the nodes that do not respond and were not started by this command. v may be
// nil.
func (c *Cluster) strangers(v *status.View) []sharding.NodeID {
	if v == nil {
		return nil
	}
	return slices.DeleteFunc(v.Unreachable(), func(name sharding.NodeID) bool {
		return slices.ContainsFunc(c.nodes, func(n *node) bool { return n.name == string(name) })
	})
}

// announce prints the table of nodes and how to use the cluster.
func (c *Cluster) announce(v *status.View, t *terminal.Terminal) {
	if c.json {
		_ = json.NewEncoder(t.Out).Encode(c.addresses()) // the output keeps its error
		return
	}
	leads := make(map[sharding.NodeID]string)
	for _, n := range v.Nodes {
		if n.State != status.Unreachable {
			leads[n.Node] = strconv.Itoa(n.Leads)
		}
	}
	rows := [][]string{{"NODE", "PID", "ADDRESS", "DATA", "LEADS"}}
	for _, n := range c.nodes {
		row := []string{n.name, "-", n.addr, n.data, cmp.Or(leads[sharding.NodeID(n.name)], "-")}
		if n.running() {
			row[1] = strconv.Itoa(n.pid())
		}
		rows = append(rows, row)
	}
	t.Out.Table(false, rows)
	t.Out.Printf("\n%s", footprint(v))
	flag := ""
	if c.dir != DefaultDir {
		flag = " --config " + filepath.Join(c.dir, ClientFile)
	}
	t.Out.Printf(`
The cluster is ready. Press Ctrl-C to stop it. From another shell in this directory, try:
  %[2]s set files readme.txt hello --create%[1]s
  %[2]s get files readme.txt%[1]s
  %[2]s status%[1]s
`, flag, t.Err.Command())
	if c.plan.HTTP != 0 {
		t.Out.Printf("  curl http://127.0.0.1:%d/v1/buckets/files/keys/readme.txt\n", c.plan.HTTP)
	}
	if c.plan.Redis != 0 {
		t.Out.Printf("  redis-cli -p %d mset a 1 b 2 c 3\n", c.plan.Redis)
	}
	if c.plan.HTTP != 0 {
		t.Out.Printf("In a browser, http://127.0.0.1:%d/ shows the cluster.\n", c.plan.HTTP)
		if c.plan.Nodes > 1 {
			t.Out.Printf("If n1 is down, use http://127.0.0.1:%d/.\n", c.plan.HTTP+1)
		}
	}
}

// addresses is what --json prints.
type addresses struct {
	Config string          `json:"config"`
	Nodes  []nodeAddresses `json:"nodes"`
}

type nodeAddresses struct {
	Name  string `json:"name"`
	Addr  string `json:"addr"`
	URL   string `json:"url,omitempty"`
	Redis string `json:"redis,omitempty"`
}

func (c *Cluster) addresses() addresses {
	all := addresses{Config: filepath.Join(c.dir, ClientFile)}
	for i, n := range c.nodes {
		one := nodeAddresses{Name: n.name, Addr: n.addr, Redis: nextPort(c.plan.Redis, i)}
		if c.plan.HTTP != 0 {
			one.URL = "http://" + nextPort(c.plan.HTTP, i)
		}
		all.Nodes = append(all.Nodes, one)
	}
	return all
}

// attend announces the cluster when it is ready, injects faults, reports nodes that exit and renews certificates,
// until ctx ends or no node is running. It fails if a node exits while a new cluster is forming, which needs all nodes.
// ready is nil if the cluster has been announced.
func (c *Cluster) attend(ctx context.Context, t *terminal.Terminal, ready <-chan *status.View) error {
	renew := time.NewTicker(renewEvery)
	defer renew.Stop()
	var faultDue <-chan time.Time     // when the next fault begins, or the current one ends
	var requests <-chan *faultRequest // nil until the cluster is ready
	out := t.Out
	if c.json {
		out = t.Err
	}
	for {
		select {
		case <-ctx.Done():
			if ready != nil {
				return fmt.Errorf("before the cluster was ready: %w", context.Cause(ctx))
			}
			return nil
		case v := <-ready:
			c.announce(v, t)
			ready, requests = nil, c.requests
			if c.faults != nil {
				c.faulty = true
				faultDue = time.After(c.faults.begin(v, out))
			}
		case q := <-requests:
			q.done <- c.causeFault(ctx, q.args)
		case <-faultDue:
			pause, err := c.faults.step(ctx, out)
			if err != nil {
				return err
			}
			faultDue = time.After(pause)
		case <-renew.C:
			c.renewCertificates(t)
		case n := <-c.ended:
			if n.killed {
				continue
			}
			if err := c.reportDead(n, t); err != nil {
				return err
			}
			switch {
			case ready != nil && (c.fresh || c.running() == 0):
				return fmt.Errorf("node %s exited before the cluster was ready", n.name)
			case c.running() == 0:
				return errors.New("no node is running")
			}
		}
	}
}

// renewCertificates renews certificates that expire soon. Errors are only printed, because the
// cluster can run for months without renewal.
func (c *Cluster) renewCertificates(t *terminal.Terminal) {
	if err := pki.Maintain(filepath.Join(c.dir, certsDir)); err != nil {
		t.Err.Printf("the certificates cannot be renewed: %v\n", err)
	}
}

// reportDead prints why a node exited or, if that is unknown, how to restart it.
func (c *Cluster) reportDead(n *node, t *terminal.Terminal) error {
	if why := n.reason(); why != "" {
		if !c.fresh && n.runsElsewhere() {
			t.Err.Printf("%s is already running, started outside this 'up'\n", n.process())
		} else {
			t.Err.Printf("node %s (pid %d) exited, see %s: %s\n", n.name, n.pid(), n.log, why)
		}
		return n.forget()
	}
	t.Err.Printf("node %s (pid %d) exited: %s; the last lines of %s:\n", n.name, n.pid(), n.end(), n.log)
	for _, line := range n.lastWords() {
		t.Err.Printf("  %s\n", line)
	}
	t.Err.Printf("to restart it: %s server --config %s\n", t.Err.Command(), n.config)
	return n.forget()
}

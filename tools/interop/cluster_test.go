package interop

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	program = flag.String("manykv", "../../bin/manykv", "the `program` manykv")
	modules = flag.String("modules", "../../bin/interop/node_modules", "`folder` of the clients for Node")
	jedis   = flag.String("jedis", "", "Java class `path` with Jedis and its dependencies; Jedis is left out without it")
)

const (
	nodes = 3
	// follower is the node that is the last to lead.
	follower = nodes
	// startTime is far more than a start needs on a busy machine.
	startTime = time.Minute
	stopTime  = 20 * time.Second
)

// cluster is `manykv up --redis`, and the nodes that were started again after a kill. It does not use package
// testbed, because these tests also check `manykv up`, and are not limited to Linux.
type cluster struct {
	t    *testing.T
	dir  string
	port int // the first node's Redis port
}

// start starts a cluster that ends with the test.
func start(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir(), port: freePorts(t, 2*nodes)}
	log := c.run(c.manykv("up", "--dir", c.dir, "--nodes", strconv.Itoa(nodes), "--port", strconv.Itoa(c.port+nodes), "--redis", strconv.Itoa(c.port)))
	c.awaitReady(log)
	return c
}

// awaitReady waits until `manykv up` says that it is ready.
func (c *cluster) awaitReady(log string) {
	c.t.Helper()
	c.await("the cluster is ready", func() error {
		if out, err := os.ReadFile(log); err != nil || !bytes.Contains(out, []byte("The cluster is ready")) {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// addr is where a node, of which the first is 1, serves clients of Redis.
func (c *cluster) addr(node int) string { return fmt.Sprintf("127.0.0.1:%d", c.port+node-1) }

func (c *cluster) file(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) manykv(args ...string) *exec.Cmd { return exec.Command(*program, args...) }

// do runs a command on the cluster and returns what it prints.
func (c *cluster) do(args ...string) string {
	c.t.Helper()
	out, err := c.manykv(append(args, "--config", c.file("client.toml"))...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("manykv %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// run starts a process that is stopped at the end of the test unless it has ended, and returns the file
// of its output. How it ends is not looked at: 'up' counts nodes that are killed as failures.
func (c *cluster) run(cmd *exec.Cmd) (log string) {
	c.t.Helper()
	file, err := os.CreateTemp(c.t.TempDir(), "log")
	must(c.t, err)
	cmd.Stdout, cmd.Stderr = file, file
	must(c.t, cmd.Start())
	must(c.t, file.Close())
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	c.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-ended:
		case <-time.After(stopTime):
			c.t.Errorf("%s had not ended after %v", cmd, stopTime)
			_ = cmd.Process.Kill()
			<-ended
		}
	})
	return file.Name()
}

// kill ends a node as a crash does.
func (c *cluster) kill(node int) {
	c.t.Helper()
	c.signal(node, syscall.SIGKILL)
}

// signal sends a signal to a node, and waits until its process has ended.
func (c *cluster) signal(node int, signal syscall.Signal) {
	c.t.Helper()
	text, err := os.ReadFile(c.file(fmt.Sprintf("n%d.pid", node)))
	must(c.t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	must(c.t, err)
	must(c.t, syscall.Kill(pid, signal))
	c.await("the process is gone", func() error {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("node %d still runs: %w", node, err)
		}
		return nil
	})
}

// restart starts a node that was killed, perhaps with other settings, and waits until it has caught up.
func (c *cluster) restart(node int, flags ...string) {
	c.t.Helper()
	c.run(c.manykv(append([]string{"server", "--config", c.file(fmt.Sprintf("n%d.toml", node))}, flags...)...))
	c.do("status", "--wait", startTime.String())
}

func (c *cluster) await(what string, ready func() error) {
	c.t.Helper()
	for until := time.Now().Add(startTime); ; time.Sleep(50 * time.Millisecond) {
		err := ready()
		if err == nil {
			return
		}
		if time.Now().After(until) {
			c.t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

// freePorts returns the first of n neighbouring TCP ports that were free a moment ago. They are below
// those that the system gives out by itself, which a client could take while a node is down.
func freePorts(t *testing.T, n int) int {
	t.Helper()
	const lowest, highest = 12_000, 30_000
	for first := lowest + os.Getpid()%1000*n; first < highest; first += n {
		free := true
		for port := first; port < first+n; port++ {
			l, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", fmt.Sprintf("127.0.0.1:%d", port))
			free = free && err == nil
			if err == nil {
				must(t, l.Close())
			}
		}
		if free {
			return first
		}
	}
	t.Fatal("no free ports")
	return 0
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

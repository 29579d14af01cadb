package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// child is a node in its own process.
type child struct {
	cmd    *exec.Cmd
	exited chan error
}

// startChild starts node i as a process that crashes at the given point. "": it doesn't crash.
func (c *testCluster) startChild(i int, point string) *child {
	c.t.Helper()
	cfg := c.Configs[i]
	cfg.Logger = nil
	spec, err := json.Marshal(cfg)
	testkit.Must(c.t, err)
	p := &child{cmd: exec.Command(os.Args[0]), exited: make(chan error, 1)}
	p.cmd.Env = append(os.Environ(), nodeEnv+"="+string(spec), "MANYKV_CRASH="+point)
	p.cmd.Stdout, p.cmd.Stderr = c.Logs[i], c.Logs[i]
	_, err = p.cmd.StdinPipe() // the pipe stays open while this process runs
	testkit.Must(c.t, err)
	testkit.Must(c.t, p.cmd.Start())
	go func() { p.exited <- p.cmd.Wait() }()
	return p
}

func (p *child) kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.exited
	p.exited <- nil
}

// onlineDiffer compares the nodes' replicas by requests over the network, and returns how they
// differ.
func onlineDiffer(t *testing.T, cl *client.Client, nodes []sharding.NodeID, shards int) string {
	for s := range shards {
		type state struct{ index, hash uint64 }
		var first state
		for i, id := range nodes {
			index, _, hash, _, err := cl.Hash(t.Context(), id, sharding.Shard(s+1))
			if err != nil {
				return fmt.Sprintf("%s: %v", id, err)
			}
			here := state{index, hash}
			if i == 0 {
				first = here
			}
			if here.index != first.index {
				return fmt.Sprintf("shard %d: %s is at entry %d, another at %d", s+1, id, here.index, first.index)
			}
			if here != first {
				t.Fatalf("shard %d at entry %d: %s has hash %016x, another %016x", s+1, here.index, id, here.hash, first.hash)
			}
		}
	}
	return ""
}

// TestCrashPoints kills a node at every step of taking and installing snapshots and of truncating
// the journal. After a restart it must have all data.
func TestCrashPoints(t *testing.T) {
	if !failpoint.Enabled {
		t.Skip("needs a build with crash points: make test-crash")
	}
	c := newCluster(t, 3, func(i int, cfg *Config) {
		smallJournal(i, cfg)
		cfg.Shards = 2
	})
	c.Start(0)
	c.Start(1)
	p := c.startChild(2, "")
	defer func() { p.kill() }()
	cl := c.Client(c.ClientConfig())
	b := bucket(t, cl, "files")
	behind := c.through(2, "files")
	for round, point := range []string{
		"cluster.snapshot.flushed", "cluster.snapshot.noted",
		"cluster.install.announced", "cluster.install.restored", "cluster.install.trimmed",
		"fsm.stage.finished", "fsm.ingest.after", "fsm.flush.after", "fsm.drain.before", "fsm.drain.after",
		"raftlog.reclaim.carried", "raftlog.head.written", "raftlog.delete.write", "raftlog.delete.written",
	} {
		t.Run(point, func(t *testing.T) {
			p.kill()
			// More than fits into the two messages that may be in flight and reach the node when it
			// returns.
			fill(t, b, 256, fmt.Sprintf("away %d", round))
			c.forget()
			p = c.startChild(2, point)
			last := writeUntilDead(t, b, behind, p, round)
			p = c.startChild(2, "")
			expectBlocks(t, "after the restart", c.through(2, "files"), 32, last)
			testkit.EventuallyWithin(t, longLimit, func() string {
				return onlineDiffer(t, cl, []sharding.NodeID{"n1", "n2", "n3"}, 2)
			})
		})
	}
}

// forget makes the nodes of this process drop all but the last entry of every log, so that a node
// that missed entries needs a snapshot.
func (c *testCluster) forget() {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		for _, n := range c.Nodes {
			if n == nil {
				continue
			}
			for _, r := range n.replicaSet() {
				if err := errors.Join(r.Snapshot(c.t.Context()), r.TrimBefore(r.Status().Snapshot)); err != nil {
					return fmt.Sprintf("shard %d on %s: %v", r.Shard(), n.self.Name, err)
				}
			}
		}
		return ""
	})
}

// writeUntilDead writes until the child has crashed, and returns the last value that it wrote.
// After every batch it reads through the child, to wait for it: a node that always lags behind
// receives only snapshots and has no journal to truncate.
func writeUntilDead(t *testing.T, b, behind *client.Bucket, p *child, round int) (last string) {
	t.Helper()
	dead := false
	for n, end := 0, time.Now().Add(2*time.Minute); !dead; n++ {
		if time.Now().After(end) {
			t.Fatalf("the node did not reach its crash point in %d batches", n)
		}
		last = fmt.Sprintf("dying %d %d", round, n)
		retryUntilDone(t, func() error { return b.Set(t.Context(), "small", []byte(last)) }) // a block is not buffered
		retryUntilDone(t, func() error { return b.SetMany(t.Context(), blocks(0, 32, last)) })
		within := time.Second
		testkit.EventuallyWithin(t, longLimit, func() string {
			dead = p.ended(t)
			if dead {
				return ""
			}
			call, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			within *= 2 // for a busy machine
			if _, _, err := behind.Get(call, "block-00000"); err != nil {
				return err.Error()
			}
			return ""
		})
	}
	retryUntilDone(t, func() error { return b.SetMany(t.Context(), blocks(0, 32, last)) })
	return last
}

// ended reports whether the child process has ended, and fails the test unless it ended at its
// crash point.
func (p *child) ended(t *testing.T) bool {
	t.Helper()
	select {
	case err := <-p.exited:
		p.exited <- err
		status, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
		if !ok || status.Signal() != syscall.SIGKILL {
			t.Fatalf("the node ended with %v, want it killed at its crash point", p.cmd.ProcessState)
		}
		return true
	default:
		return false
	}
}

// retryUntilDone repeats an idempotent call until it succeeds.
func retryUntilDone(t *testing.T, do func() error) {
	t.Helper()
	testkit.Eventually(t, func() string {
		err := do()
		switch {
		case err == nil:
			return ""
		case client.NodeMissing(err): // the node has only just started
		case !errors.Is(err, kv.ErrUnknown) && !errors.Is(err, kv.ErrUnavailable) && !errors.Is(err, kv.ErrBusy):
			t.Fatal(err)
		}
		return err.Error()
	})
}

// TestDropCrashPoints removes a node that crashes at every step of dropping a replica, and adds it
// again. The node keeps its votes, and receives all data again.
func TestDropCrashPoints(t *testing.T) {
	if !failpoint.Enabled {
		t.Skip("needs a build with crash points: make test-crash")
	}
	c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards = 2 })
	c.Start(0)
	c.Start(1)
	p := c.startChild(2, "")
	defer func() { p.kill() }()
	cl := c.Client(c.ClientConfig())
	b := bucket(t, cl, "files")
	all := []sharding.NodeID{"n1", "n2", "n3"}
	nodes := func() int { return len(c.Nodes[0].currentMap().Nodes) }
	for round, point := range []string{"cluster.drop.recorded", "cluster.drop.store", "cluster.drop.log"} {
		t.Run(point, func(t *testing.T) {
			pairs := somePairs(200, fmt.Sprintf("round %d", round))
			testkit.Must(t, b.SetMany(t.Context(), pairs))
			p.kill()
			p = c.startChild(2, point)
			retryUntilDone(t, func() error { return cl.RemoveNode(t.Context(), "n3") })
			select {
			case err := <-p.exited:
				p.exited <- err
			case <-time.After(3 * time.Minute):
				t.Fatal("the node did not reach its crash point")
			}
			p = c.startChild(2, "")
			testkit.EventuallyWithin(t, longLimit, func() string {
				if n := nodes(); n != 2 {
					return fmt.Sprintf("%d nodes in the map, want 2", n)
				}
				return ""
			})
			retryUntilDone(t, func() error { return cl.AddNode(t.Context(), c.Configs[2].Listen) })
			testkit.EventuallyWithin(t, longLimit, func() string { return onlineDiffer(t, cl, all, 2) })
			expect(t, "after the return", c.through(2, "files"), pairs)
		})
	}
}

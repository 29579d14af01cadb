//go:build linux

package workload

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/wasi"
)

// crashBeforeRenaming kills the node that has recorded the first switch and fenced both buckets. Its successor
// only repeats the fences, and so survives.
const crashBeforeRenaming = "MANYKV_CRASH=cluster.switch.step:3"

// Readers in Go, HTTP, Redis and a guest see whole generations while nodes are killed. Only the ports of a killed node may fail.
func TestReloadsWhileNodesAreKilled(t *testing.T) {
	testkit.Slow(t)
	const reloads, reloadsPerKill = 20, 5 // each kill meets another kind of switch
	k := startKilledReloads(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	began := time.Now()
	testkit.Must(t, k.readDuring(ctx, testkit.Limit, func(ctx context.Context) error {
		err := k.crashDuringSwitch(ctx)
		for err == nil && k.switches < reloads {
			if k.switches%reloadsPerKill == 0 {
				err = k.killDuringSwitch(ctx)
			} else {
				err = errors.Join(k.reload(ctx), k.awaitReaders(ctx))
			}
		}
		return err
	}))
	t.Logf("%v in %v", k, time.Since(began).Round(time.Second))
}

// killedReloads is the task Reloads on a cluster of processes.
type killedReloads struct {
	*Reloads
	// victim is the node whose ports may fail. It is set before a kill, but only after a crash.
	victim  atomic.Pointer[testbed.Node]
	crashed chan struct{} // closed once victim is the node that has reached its crash point
}

func startKilledReloads(t *testing.T) *killedReloads {
	dir := t.TempDir()
	program, err := testbed.Build(t.Context(), dir, "crashpoints", false)
	testkit.Must(t, err)
	c, err := testbed.Form(t.Context(), testbed.Setup{
		Program: program, Dir: dir, Nodes: 3, Zones: true, API: true, RedisDatabases: RedisDatabases, Env: []string{crashBeforeRenaming},
	})
	testkit.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			testcluster.ShowLogsIfFailed(t, testcluster.ReadLogs(t, dir)...)
		}
		testkit.Must(t, c.Close())
	})
	one, err := c.Dial(t.Context(), testbed.AnyNode)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, one.Close()) })
	access := Access{Dial: c.Dial, Nodes: len(c.Nodes), Bucket: "reloads"}
	testkit.Must(t, testbed.CreateBucket(t.Context(), one, access.Bucket, kv.BucketOptions{Spread: true}))
	k := &killedReloads{Reloads: &Reloads{Access: access, Gateways: c.Nodes}, crashed: make(chan struct{})}
	t.Cleanup(func() { testkit.Must(t, k.close()) })
	testkit.Must(t, k.open(t.Context()))
	k.readers = append(k.readers, &reloadReader{name: "the guest", read: startGuest(t, one, access.Bucket)})
	for _, reader := range k.readers {
		reader.read = k.strictly(reader.gateway, reader.read)
	}
	return k
}

// strictly turns the errors that the task tolerates into failures, unless the gateway is the victim.
func (k *killedReloads) strictly(gateway *testbed.Node, read readFunc) readFunc {
	return func(ctx context.Context, keys []string) ([]string, error) {
		values, err := read(ctx, keys)
		if err == nil {
			return values, nil
		}
		select {
		case <-k.crashed:
		case <-ctx.Done():
		}
		if gateway != nil && gateway == k.victim.Load() {
			return nil, err
		}
		return nil, errors.New("a read failed: " + err.Error())
	}
}

// crashDuringSwitch makes the first switch, which the next leader of the meta group must finish. It then kills the
// other nodes in turn, which also disarms their crash points.
func (k *killedReloads) crashDuringSwitch(ctx context.Context) error {
	if err := k.awaitRecovery(ctx); err != nil {
		return err
	}
	if err := k.reload(ctx); err != nil {
		return err
	}
	first := slices.IndexFunc(k.Gateways, func(n *testbed.Node) bool { return n.Gone(0) })
	if first < 0 {
		return errors.New("no node has crashed during the first switch")
	}
	k.victim.Store(k.Gateways[first])
	close(k.crashed)
	err := k.restartVictim(ctx)
	for i, node := range k.Gateways {
		if i != first && err == nil {
			err = errors.Join(k.kill(node), k.restartVictim(ctx))
		}
	}
	return err
}

// killDuringSwitch kills the leader of the meta group or of a data shard, shortly after a switch is requested.
// The switch must succeed without that node, whichever step it has reached.
func (k *killedReloads) killDuringSwitch(ctx context.Context) error {
	source, contents, err := k.prepareSwitch(ctx)
	if err != nil {
		return err
	}
	shard := uint32(sharding.Meta) + uint32(k.switches%2)
	leader := testbed.LeadersBy(k.loader)(ctx)[shard]
	// During an election, any node will do.
	node := k.Gateways[max(0, slices.IndexFunc(k.Gateways, func(n *testbed.Node) bool { return n.Name == leader }))]
	delay := time.Duration(k.switches) * time.Millisecond
	var killer errgroup.Group
	killer.Go(func() error {
		wait.For(ctx, delay)
		return k.kill(node)
	})
	if err := errors.Join(k.switchTo(ctx, source, contents), killer.Wait()); err != nil {
		return err
	}
	return k.restartVictim(ctx)
}

func (k *killedReloads) kill(node *testbed.Node) error {
	k.victim.Store(node)
	return testbed.KillNodes(node)
}

func (k *killedReloads) restartVictim(ctx context.Context) error {
	if err := k.victim.Load().StartWith("MANYKV_CRASH="); err != nil {
		return err
	}
	defer k.victim.Store(nil)
	return k.awaitRecovery(ctx)
}

// awaitRecovery waits until the cluster can lose a node, and all readers are connected.
func (k *killedReloads) awaitRecovery(ctx context.Context) error {
	return errors.Join(testbed.AwaitWhole(ctx, k.loader), k.awaitReaders(ctx))
}

// startGuest builds testdata/reader, and runs one instance of it until the test ends.
func startGuest(t *testing.T, c *client.Client, bucket string) readFunc {
	path := filepath.Join(t.TempDir(), "reader.wasm")
	testkit.UsesSources(t)
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", path, "./testdata/reader")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	build.Stderr = t.Output()
	testkit.Must(t, build.Run())
	binary, err := os.ReadFile(path)
	testkit.Must(t, err)
	ctx := context.WithoutCancel(t.Context()) // the guest ends with its input
	host, err := wasi.Open(ctx, wasi.Config{})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, host.Close(ctx)) })
	guest, err := host.Compile(ctx, binary)
	testkit.Must(t, err)

	stdin, requests := io.Pipe()
	replies, stdout := io.Pipe()
	process := wasi.Process{Open: wasi.Buckets(c, map[string]string{"": bucket}), Stdin: stdin, Stdout: stdout, Stderr: t.Output()}
	var running errgroup.Group
	running.Go(func() error { return errors.Join(guest.Run(ctx, process), stdin.Close(), stdout.Close()) })
	t.Cleanup(func() { testkit.Must(t, errors.Join(requests.Close(), running.Wait())) })
	lines := bufio.NewReader(replies)
	return func(_ context.Context, keys []string) ([]string, error) {
		if _, err := fmt.Fprintln(requests, strings.Join(keys, ",")); err != nil {
			return nil, err
		}
		line, err := lines.ReadString('\n')
		return strings.Split(strings.TrimSuffix(line, "\n"), ","), err
	}
}

//go:build linux

package upgrade

import (
	"bytes"
	"context"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/jepsen"
)

// anyNode has the client choose the nodes.
const anyNode = -1

// load is clients at work: tasks of package jepsen with this version's library, and a
// program with the release's.
type load struct {
	t       *testing.T
	cluster *jepsen.Cluster
	tasks   map[string]jepsen.Task
	stop    context.CancelFunc // tells the tasks to end
	working errgroup.Group

	app    *exec.Cmd
	stdin  io.Closer
	output bytes.Buffer // of app

	history     *jepsen.History
	prober      *jepsen.Prober
	stopProbing context.CancelFunc
	probing     sync.WaitGroup
}

// startLoad starts all of it.
func startLoad(t *testing.T, c *jepsen.Cluster, app, config string) *load {
	t.Helper()
	of := func(bucket string) jepsen.Access { return jepsen.Access{Dial: c.Dial, Nodes: nodes, Bucket: bucket} }
	running, stop := context.WithCancel(t.Context())
	l := &load{t: t, cluster: c, stop: stop, history: jepsen.NewHistory(), tasks: map[string]jepsen.Task{
		"adds":     &jepsen.Adds{Access: of("adds"), Callers: 4, Crowd: 4, Pace: 100 * time.Millisecond},
		"counters": &jepsen.Counters{Access: of("counters"), Callers: 4, Pace: 20 * time.Millisecond},
		"sessions": &jepsen.Sessions{Access: of("sessions"), Callers: 2},
		"large":    &jepsen.Sessions{Access: of("large"), Callers: 1, Large: true},
	}}
	asking := dial(t, c, anyNode)
	must(t, asking.CreateBucket(t.Context(), "app"))
	for name, task := range l.tasks {
		must(t, asking.CreateBucket(t.Context(), name))
		l.working.Go(func() error { return task.Run(t.Context(), running) })
	}
	l.app = exec.CommandContext(t.Context(), app, "load", config, "app")
	l.app.Stdout, l.app.Stderr = &l.output, &l.output
	stdin, err := l.app.StdinPipe()
	must(t, err)
	l.stdin = stdin
	must(t, l.app.Start())
	l.prober = &jepsen.Prober{Bucket: route(t, c, anyNode, "app").Bucket, Now: l.history.Now}
	probing, stopProbing := context.WithCancel(t.Context())
	l.stopProbing = stopProbing
	l.probing.Go(func() { l.prober.Run(probing) })
	return l
}

// await waits until a number of further writes has reached all shards.
func (l *load) await(n int) {
	l.t.Helper()
	want := len(l.prober.Succeeded()) + n
	for end := time.Now().Add(catchUpTime); len(l.prober.Succeeded()) < want; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			l.t.Fatalf("%d writes have not reached all shards in %v", n, catchUpTime)
		}
	}
}

// end ends the load and judges what became of it.
func (l *load) end() {
	l.t.Helper()
	l.stopProbing()
	l.probing.Wait()
	l.stop()
	err := l.stdin.Close()
	if failed := l.app.Wait(); failed != nil || err != nil {
		l.t.Errorf("the release's client: %v, %v\n%s", failed, err, l.output.String())
	} else {
		l.t.Log("the release's client:", strings.TrimPrefix(strings.TrimSpace(l.output.String()), "writing\n"))
	}
	must(l.t, l.working.Wait())
	for name, task := range l.tasks {
		var routes []jepsen.Route
		for node := anyNode; node < nodes; node++ {
			routes = append(routes, route(l.t, l.cluster, node, name))
		}
		if err := jepsen.Judge(l.t.Context(), task, routes); err != nil {
			l.t.Error(err)
		}
		l.t.Log(task)
	}
}

// pause is the longest time without a write to all shards since a moment.
func (l *load) pause(since int64) time.Duration {
	last, longest := since, int64(0)
	for _, at := range append(l.prober.Succeeded(), l.history.Now()) {
		if at > since {
			longest = max(longest, at-last)
			last = at
		}
	}
	return time.Duration(longest)
}

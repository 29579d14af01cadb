//go:build linux

package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
)

// load is clients at work: tasks of package workload with this version's library, and a
// program with the release's.
type load struct {
	t       *testing.T
	cluster *testbed.Cluster
	tasks   map[string]workload.Task
	stop    context.CancelFunc // tells the tasks to end
	working errgroup.Group

	app    *exec.Cmd
	stdin  io.Closer
	output bytes.Buffer // what app prints

	history     *check.History
	prober      *testbed.Prober
	stopProbing context.CancelFunc
	probing     sync.WaitGroup
}

// startLoad starts all of it.
func startLoad(t *testing.T, c *testbed.Cluster, app, config string) *load {
	t.Helper()
	of := func(bucket string) workload.Access {
		return workload.Access{Dial: c.Dial, Nodes: nodes, Bucket: bucket}
	}
	running, stop := context.WithCancel(t.Context())
	l := &load{t: t, cluster: c, stop: stop, history: check.NewHistory(), tasks: map[string]workload.Task{
		"adds":     &workload.Adds{Access: of("adds"), Callers: 4, Sharing: 4, Pace: 100 * time.Millisecond},
		"counters": &workload.Counters{Access: of("counters"), Callers: 4, Pace: 20 * time.Millisecond},
		"sessions": &workload.Sessions{Access: of("sessions"), Callers: 2},
		"large":    &workload.Sessions{Access: of("large"), Callers: 1, Large: true},
	}}
	asking := dial(t, c, testbed.AnyNode)
	testkit.Must(t, asking.CreateBucket(t.Context(), "app"))
	for name, task := range l.tasks {
		testkit.Must(t, asking.CreateBucket(t.Context(), name))
		l.working.Go(func() error { return task.Run(t.Context(), running) })
	}
	l.app = exec.CommandContext(t.Context(), app, "load", config, "app")
	l.app.Stdout, l.app.Stderr = &l.output, &l.output
	stdin, err := l.app.StdinPipe()
	testkit.Must(t, err)
	l.stdin = stdin
	testkit.Must(t, l.app.Start())
	l.prober = &testbed.Prober{Bucket: route(t, c, testbed.AnyNode, "app").Bucket, Now: l.history.Now}
	probing, stopProbing := context.WithCancel(t.Context())
	l.stopProbing = stopProbing
	l.probing.Go(func() { l.prober.Run(probing) })
	return l
}

// await waits until a number of further writes has reached all shards.
func (l *load) await(n int) {
	l.t.Helper()
	want := len(l.prober.Succeeded()) + n
	testkit.EventuallyWithin(l.t, catchUpTime, func() string {
		if len(l.prober.Succeeded()) < want {
			return fmt.Sprintf("%d writes have not reached all shards", n)
		}
		return ""
	})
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
	testkit.Must(l.t, l.working.Wait())
	for name, task := range l.tasks {
		var routes []workload.Route
		for node := testbed.AnyNode; node < nodes; node++ {
			routes = append(routes, route(l.t, l.cluster, node, name))
		}
		if err := workload.Judge(l.t.Context(), task, routes); err != nil {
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

//go:build linux

package workload

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

var costProgram = flag.String("manykv", "", "the `program` that BenchmarkIdempotencyKey measures (default: build it)")

// costBench writes single keys to the HTTP APIs of real nodes.
type costBench struct {
	*testing.B
	nodes  []*testbed.Node
	asking *client.Client
	http   http.Client
	sent   atomic.Int64
}

// writeCost is what some writes have cost the cluster.
type writeCost struct{ writes, cpuSeconds, entries float64 }

// BenchmarkIdempotencyKey compares writes with and without a key, on three nodes with 16 connections. Each iteration
// alternates between them, so that both meet the same machine. Run it with -benchtime 3x.
func BenchmarkIdempotencyKey(b *testing.B) {
	program := testbed.Program{Path: *costProgram}
	if program.Path == "" {
		var err error
		program, err = testbed.Build(b.Context(), b.TempDir(), "", false)
		testkit.Must(b, err)
	}
	c, err := testbed.Form(b.Context(), testbed.Setup{Program: program, Dir: b.TempDir(), Nodes: 3, API: true})
	testkit.Must(b, err)
	defer func() { testkit.Must(b, c.Close()) }()
	asking, err := c.Dial(b.Context(), testbed.AnyNode)
	testkit.Must(b, err)
	defer func() { testkit.Must(b, asking.Close()) }()
	testkit.Must(b, asking.CreateBucket(b.Context(), "b"))
	cost := &costBench{nodes: c.Nodes, asking: asking, http: http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}}
	defer cost.http.CloseIdleConnections()
	for _, op := range []string{"increment", "put"} {
		b.Run(op, func(b *testing.B) {
			cost.B = b
			cost.measure(op, true, time.Second, new(writeCost)) // a warm-up
			var plain, keyed writeCost
			for b.Loop() {
				cost.measure(op, false, 2*time.Second, &plain)
				cost.measure(op, true, 2*time.Second, &keyed)
			}
			b.ReportMetric(0, "ns/op")
			for name, c := range map[string]writeCost{"plain": plain, "keyed": keyed} {
				b.ReportMetric(c.cpuSeconds/c.writes*1e6, name+"-µs/write")
				b.ReportMetric(c.entries/c.writes, name+"-entries/write")
				b.ReportMetric(c.writes/float64(2*b.N), name+"-writes/s")
			}
			b.ReportMetric(keyed.cpuSeconds/keyed.writes/(plain.cpuSeconds/plain.writes), "cpu-ratio")
		})
	}
}

// measure writes for a while, and adds the cost to sum. That includes the receipts that nodes store up to a second later.
func (b *costBench) measure(op string, keyed bool, d time.Duration, sum *writeCost) {
	before := b.used()
	var connections errgroup.Group
	end := time.Now().Add(d)
	for i := range 16 {
		connections.Go(func() (err error) {
			for err == nil && time.Now().Before(end) {
				err = b.write(b.Context(), b.nodes[i%len(b.nodes)].API, op, keyed)
			}
			return err
		})
	}
	testkit.Must(b, connections.Wait())
	time.Sleep(1200 * time.Millisecond)
	after := b.used()
	sum.writes += after.writes - before.writes
	sum.cpuSeconds += after.cpuSeconds - before.cpuSeconds
	sum.entries += after.entries - before.entries
}

func (b *costBench) used() writeCost {
	c := writeCost{writes: float64(b.sent.Load())}
	statuses, err := b.asking.Status(b.Context())
	testkit.Must(b, err)
	for _, index := range testbed.Committed(statuses) {
		c.entries += float64(index)
	}
	for _, node := range b.nodes {
		process, err := procfs.NewProc(node.Pid())
		testkit.Must(b, err)
		stat, err := process.Stat()
		testkit.Must(b, err)
		c.cpuSeconds += stat.CPUTime()
	}
	return c
}

func (b *costBench) write(ctx context.Context, addr, op string, keyed bool) error {
	const keys = 1000
	n := b.sent.Add(1)
	method, path, body := http.MethodPost, ":increment", fmt.Sprintf(`{"key":"n%d"}`, n%keys)
	if op == "put" {
		method, path, body = http.MethodPut, fmt.Sprint("/keys/k", n%keys), strings.Repeat("v", 100)
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+addr+"/v1/buckets/b"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	if keyed {
		request.Header.Set("Idempotency-Key", fmt.Sprint(n))
	}
	response, err := b.http.Do(request)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	return errors.Join(err, response.Body.Close())
}

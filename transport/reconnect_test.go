package transport

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
)

// BenchmarkReconnect restarts a node with a thousand clients, all in one process. It reports when their calls succeed
// again, and how long a call between two other nodes takes at worst meanwhile.
func BenchmarkReconnect(b *testing.B) {
	w := newCluster(b, "a")
	n1, bystander := w.node("n1"), w.node("n2")
	w.node("n3")
	clients := make([]*Transport, 1000)
	for i := range clients {
		clients[i] = w.client("c1")
		_, err := clients[i].Call(testContext(b), "n1", anyMethod, nil)
		testkit.Must(b, err)
	}
	var slowest time.Duration
	waited := make([]time.Duration, len(clients))
	for b.Loop() {
		addr := n1.Addr().String()
		testkit.Must(b, n1.Close())
		ctx, cancel := context.WithCancel(testContext(b))
		var watching sync.WaitGroup
		watching.Go(func() { slowest = max(slowest, slowestCall(ctx, bystander, "n3")) })
		restart := time.Now().Add(time.Second)
		var calling sync.WaitGroup
		for i, c := range clients {
			calling.Go(func() {
				for _, err := c.Call(ctx, "n1", anyMethod, nil); err != nil && ctx.Err() == nil; {
					_, err = c.Call(ctx, "n1", anyMethod, nil)
				}
				waited[i] = time.Since(restart)
				for c.CarrierTo("n1") != w.bestCarrier() && wait.For(ctx, 100*time.Millisecond) {
				}
			})
		}
		time.Sleep(time.Until(restart))
		n1 = w.node("n1", func(c *Config) { c.Listen = addr })
		calling.Wait()
		testkit.Must(b, ctx.Err())
		cancel()
		watching.Wait()
	}
	slices.Sort(waited)
	b.ReportMetric(waited[len(waited)/2].Seconds(), "median-client-s")
	b.ReportMetric(slices.Max(waited).Seconds(), "last-client-s")
	b.ReportMetric(slowest.Seconds(), "bystander-s")
}

// bestCarrier returns the carrier that connections end up with.
func (w *testCluster) bestCarrier() Carrier {
	if w.carrier == CarrierAuto {
		return CarrierTCP
	}
	return w.carrier
}

// slowestCall calls a node regularly until ctx ends, and returns the longest time between two answers.
func slowestCall(ctx context.Context, from *Transport, to string) (slowest time.Duration) {
	last := time.Now()
	for wait.For(ctx, 10*time.Millisecond) {
		if _, err := from.Call(ctx, to, anyMethod, nil); err == nil {
			slowest, last = max(slowest, time.Since(last)), time.Now()
		}
	}
	return max(slowest, time.Since(last))
}

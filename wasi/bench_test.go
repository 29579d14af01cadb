package wasi

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// The cost of a guest's call, with the in-memory store; `make bench-wasm` runs these. A loop in the guest makes b.N
// calls, so this measures the round trip between guest and host.

// benchInstance creates an instance whose bucket holds 100 pairs with values of 100 bytes.
func benchInstance(b *testing.B, bucket Bucket) *Instance {
	b.Helper()
	g := compile(b, openHost(b, Config{}), readConformance(b, "draft2.wasm"))
	in, err := g.Instantiate(b.Context(), Process{Open: granted(bucket)})
	testkit.Must(b, err)
	b.Cleanup(func() { testkit.Must(b, in.Close(b.Context())) })
	const keys, valueBytes = 100, 100
	_, err = in.run(b.Context(), in.module.ExportedFunction("fill"), keys, valueBytes)
	testkit.Must(b, err)
	return in
}

// loop makes b.N calls in the guest.
func loop(b *testing.B, in *Instance, name string, args ...uint64) {
	b.Helper()
	f := in.module.ExportedFunction(name)
	_, err := in.run(b.Context(), f, append([]uint64{1}, args...)...) // warm up
	testkit.Must(b, err)
	b.ReportAllocs()
	b.ResetTimer()
	_, err = in.run(b.Context(), f, append([]uint64{uint64(b.N)}, args...)...)
	testkit.Must(b, err)
}

func BenchmarkGuest(b *testing.B) {
	for _, c := range []struct {
		name, loop string
		args       []uint64
	}{
		{"get-many 100", "get-many-loop", []uint64{100}},
		{"set-many 100", "set-many-loop", []uint64{100, 100}},
		{"get", "get-loop", nil},
		{"set", "set-loop", nil},
		{"exists", "exists-loop", nil},
	} {
		b.Run(c.name, func(b *testing.B) {
			loop(b, benchInstance(b, NewMemory(kv.Limits{}).Bucket("")), c.loop, c.args...)
		})
	}
}

func BenchmarkInstantiate(b *testing.B) {
	g := compile(b, openHost(b, Config{}), readConformance(b, "draft2.wasm"))
	p := Process{Open: granted(NewMemory(kv.Limits{}).Bucket(""))}
	b.ReportAllocs()
	for b.Loop() {
		in, err := g.Instantiate(b.Context(), p)
		testkit.Must(b, err)
		testkit.Must(b, in.Close(b.Context()))
	}
}

// BenchmarkCluster compares get-many in a guest with the Go client, for the same keys on a
// cluster of three nodes in this process.
func BenchmarkCluster(b *testing.B) {
	bucket := clusterBucket(b, startCluster(b, 3), "bench")
	in := benchInstance(b, bucket)
	keys, _, err := bucket.ListKeys(b.Context(), 0)
	testkit.Must(b, err)
	if len(keys) != 100 {
		b.Fatalf("%d keys, want 100", len(keys))
	}
	for round := range 3 {
		b.Run(fmt.Sprintf("client get-many 100 #%d", round), func(b *testing.B) {
			for b.Loop() {
				_, err := bucket.GetMany(b.Context(), keys)
				testkit.Must(b, err)
			}
		})
		b.Run(fmt.Sprintf("guest get-many 100 #%d", round), func(b *testing.B) {
			loop(b, in, "get-many-loop", 100)
		})
	}
}

// BenchmarkBatchGain compares a guest's get-many of 100 keys with 100 gets of the same keys, on a cluster of three nodes
// in this process. The two alternate, so that other load on the machine affects both. It reports medians and their ratio.
func BenchmarkBatchGain(b *testing.B) {
	in := benchInstance(b, clusterBucket(b, startCluster(b, 3), "bench"))
	const rounds, keys = 1, 100
	timed := func(name string) float64 {
		f := in.module.ExportedFunction(name)
		began := time.Now()
		_, err := in.run(b.Context(), f, rounds, keys)
		testkit.Must(b, err)
		return time.Since(began).Seconds() * 1000
	}
	var many, each []float64
	for b.Loop() {
		many, each = append(many, timed("get-many-loop")), append(each, timed("get-each-loop"))
	}
	slices.Sort(many)
	slices.Sort(each)
	median := len(many) / 2
	b.ReportMetric(0, "ns/op") // the sum of both means nothing
	b.ReportMetric(many[median], "ms/get-many")
	b.ReportMetric(each[median], "ms/100-gets")
	b.ReportMetric(each[median]/many[median], "times-faster")
}

// BenchmarkCollectorDelay measures how long it takes to stop all goroutines, as the garbage collector does, beside a guest
// that never returns.
func BenchmarkCollectorDelay(b *testing.B) {
	g := compile(b, openHost(b, Config{}), looping())
	for _, name := range []string{"loop", "fill", "divide", "recurse"} {
		b.Run(name, func(b *testing.B) {
			ctx, stop := context.WithCancel(b.Context())
			ended := make(chan error, 1)
			go func() {
				_, err := g.Invoke(ctx, Process{}, name, ReturnsKnown)
				ended <- err
			}()
			var delays []time.Duration
			var stats runtime.MemStats
			for b.Loop() {
				time.Sleep(time.Millisecond) // lets the guest continue
				began := time.Now()
				runtime.ReadMemStats(&stats)
				delays = append(delays, time.Since(began))
			}
			stop()
			if err := <-ended; !errors.Is(err, context.Canceled) {
				b.Fatalf("got %v, want %v", err, context.Canceled)
			}
			slices.Sort(delays)
			b.ReportMetric(0, "ns/op") // it includes the sleep
			b.ReportMetric(delays[len(delays)/2].Seconds()*1e6, "µs/median")
			b.ReportMetric(delays[len(delays)-1].Seconds()*1e6, "µs/max")
		})
	}
}

//go:build !race

package redis_test

import (
	"fmt"
	"math"
	"runtime"
	"testing"

	"github.com/manykv/manykv/coordinator"
	protocol "github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
)

// cachedRead is a way to read 25 KB, with a budget for what all three nodes allocate. Most of that is for the read's
// confirmation, which concurrent reads would share.
type cachedRead struct {
	name                string
	open                func(testing.TB) (do func())
	maxAllocs, maxBytes uint64
}

func (c *cachedKeys) reads() []cachedRead {
	return []cachedRead{
		{"MGET", c.mget, 84, 7100},                       // measured: 76 and 6,750
		{"a pipeline of GET", c.pipelinedGets, 90, 8700}, // measured: 82 and 7,950
		{"get-many", c.servedGetMany, 77, 5300},          // measured: 70 and 4,800
	}
}

// check fails unless the read stays within its budget, and returns what it allocates.
func (r cachedRead) check(t testing.TB) (allocs, bytes uint64) {
	do := r.open(t)
	testkit.Eventually(t, func() string {
		allocs, bytes = allocated(do)
		if allocs > r.maxAllocs || bytes > r.maxBytes {
			return fmt.Sprintf("%s: %d allocations and %d bytes, want at most %d and %d", r.name, allocs, bytes, r.maxAllocs, r.maxBytes)
		}
		return ""
	})
	return allocs, bytes
}

// BenchmarkAllocationBudgets enforces the budgets. It needs an idle machine, because the nodes' background work
// allocates too, and a slow run includes more of it.
func BenchmarkAllocationBudgets(b *testing.B) {
	for _, read := range startCachedKeys(b).reads() {
		b.Run(read.name, func(b *testing.B) {
			for b.Loop() {
				allocs, bytes := read.check(b)
				b.ReportMetric(float64(allocs), "allocs/read")
				b.ReportMetric(float64(bytes), "B/read")
			}
		})
	}
}

// One allocation for each key, or one copy of the values, adds twice the margin that this test leaves for a busy machine.
// It runs in real time, because the simulated network allocates.
func TestCachedReadsAllocateNothingPerKey(t *testing.T) {
	c := startCachedKeys(t)
	for _, read := range c.reads() {
		read.maxAllocs += uint64(len(c.keys) / 2)
		read.maxBytes += uint64(len(c.reply) / 2)
		read.check(t)
	}
}

// allocated returns what the process allocates for one call of do, in the best of many short runs.
func allocated(do func()) (allocs, bytes uint64) {
	const runs, calls = 50, 64
	allocs, bytes = math.MaxUint64, math.MaxUint64
	var before, after runtime.MemStats
	for range runs {
		runtime.ReadMemStats(&before)
		for range calls {
			do()
		}
		runtime.ReadMemStats(&after)
		allocs, bytes = min(allocs, (after.Mallocs-before.Mallocs)/calls), min(bytes, (after.TotalAlloc-before.TotalAlloc)/calls)
	}
	return allocs, bytes
}

// oneBuffer is a transport.Memory that receives all answers into the same buffer.
type oneBuffer struct {
	transport.Memory
	buffer []byte
}

func (b *oneBuffer) Buffer(int) []byte { return b.buffer }

// servedGetMany returns a function that sends the first node a Go client's request for all keys. Unlike that client, it
// allocates nothing for the values.
func (c *cachedKeys) servedGetMany(t testing.TB) func() {
	node, cfg := c.Nodes[0].Coordinator(), c.ClientConfig(0)
	bucket, err := node.OpenBucket(t.Context(), redis.DefaultBucket(0))
	testkit.Must(t, err)
	m := node.Map()
	q := protocol.Request{Op: protocol.OpGet, Epoch: m.Epoch, Bucket: bucket, Nearby: true, Parts: make([]protocol.Part, len(m.Groups))}
	for i := range q.Parts {
		q.Parts[i].Shard = m.Groups[i].Shard
		for _, key := range c.keys {
			if m.ShardOfKey(bucket, key) == q.Parts[i].Shard {
				q.Parts[i].Keys = append(q.Parts[i].Keys, key)
			}
		}
	}
	client, err := transport.Open(transport.Config{CAFile: cfg.CAFile, CertFile: cfg.CertFile, KeyFile: cfg.KeyFile})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, client.Close()) })
	ctx := coordinator.WithMemory(t.Context(), &oneBuffer{buffer: make([]byte, 0, transport.LargeAnswer)})
	request := q.Append(nil)
	return func() {
		answer, _, err := client.CallAddr(ctx, cfg.Addrs[0], protocol.MethodParts, request)
		testkit.Must(t, err)
		if len(answer) < len(c.reply) {
			t.Fatalf("an answer of %d bytes lacks values", len(answer))
		}
	}
}

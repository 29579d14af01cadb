package coordinator

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// fixedMemory is a fixed amount of memory for one read.
type fixedMemory struct {
	maxBytes int64
	used     atomic.Int64
}

func (m *fixedMemory) Take(bytes int) bool { return m.used.Add(int64(bytes)) <= m.maxBytes }
func (m *fixedMemory) Give(bytes int)      { m.used.Add(-int64(bytes)) }
func (m *fixedMemory) Held() int           { return 0 }

// Reads without memory for their values fail at once, and ask no other node. Reads that share a
// request with those of large values succeed.
func TestReadsNeedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		f.slowly = time.Millisecond
		f.data["large"], f.data["small"] = strings.Repeat("x", 5<<20), "1"
		c := f.node("n1", kv.Limits{})
		g := NewGatewayReader(c.Reader)
		read := func(key string, maxBytes int64) error {
			found, err := g.pairs(WithMemory(t.Context(), &fixedMemory{maxBytes: maxBytes}), testBucket, []string{key})
			if err == nil && string(found[0].Value) != f.data[key] {
				t.Errorf("key %s has %d bytes", key, len(found[0].Value))
			}
			return err
		}
		testkit.Must(t, read("large", 6<<20))
		before := len(f.seenBy("n1"))
		if err := read("large", 1<<20); !errors.Is(err, kv.ErrBusy) || !errors.Is(err, transport.ErrNoMemory) {
			t.Errorf("too little memory: %v", err)
		}
		if n := len(f.seenBy("n1")) - before; n != 1 {
			t.Errorf("%d requests were sent for a read without memory, want 1", n)
		}
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() { testkit.Must(t, read("large", 6<<20)) })
			all.Go(func() { testkit.Must(t, read("small", 0)) })
		}
		all.Wait()
	})
}

func TestLargeWritesWaitForTheMemoryOfTheirCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		c := f.coordinator(kv.Limits{})
		c.cfg.Copies = &memory.Budget{MaxBytes: 4 * minReservedBytes}
		write := func(bytes int) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return c.NewSession().SetMany(ctx, testBucket, []kv.Pair{{Key: "k", Value: make([]byte, bytes)}})
		}
		c.cfg.Copies.Charge(3 * minReservedBytes)
		if err := write(minReservedBytes); !errors.Is(err, kv.ErrBusy) || len(f.applied) > 0 {
			t.Errorf("a large write without memory: %v, and %d were applied; want busy and none", err, len(f.applied))
		}
		if err := write(minReservedBytes - 1); err != nil {
			t.Errorf("a smaller write: %v", err)
		}
		time.AfterFunc(time.Second/2, func() { c.cfg.Copies.Give(3 * minReservedBytes) })
		if err := write(minReservedBytes); err != nil || c.cfg.Copies.Used() != 0 {
			t.Errorf("a large write that gets memory in time: %v, and %d bytes stay reserved", err, c.cfg.Copies.Used())
		}
	})
}

package coordinator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// Callers keep their values while others read, share requests with them, and leave those requests. Half of the shards
// are on the callers' node.
func TestReusedMemoryShowsNoCallerAnothersBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, reads = 20, 30
		f := newFake(clusterSize{nodes: 2, shards: 4, replicas: 1})
		f.slowly = time.Millisecond
		valueOf := func(key string) string { return strings.Repeat(key, 10) }
		keys := make([][]string, callers)
		for i := range callers * 8 {
			key := fmt.Sprintf("%02d-%03d", i%callers, i)
			keys[i%callers], f.data[key] = append(keys[i%callers], key), valueOf(key)
		}
		cfg := f.config("n1")
		read, abandoned := cfg.Read, new(atomic.Int32)
		cfg.Read = func(ctx context.Context, q *wire.Request, into *wire.Answer) ([]byte, time.Duration, error) {
			before := q.Append(nil)
			buffer, age, err := read(ctx, q, into)
			if !slices.Equal(q.Append(nil), before) {
				t.Error("a request has changed while the node served it")
			}
			return buffer, age, err
		}
		c, err := New(cfg)
		testkit.Must(t, err)
		g := NewGatewayReader(c.Reader)
		var all sync.WaitGroup
		for caller, own := range keys {
			all.Go(func() {
				var buffers *Buffers // every other caller owns its values
				if caller%2 == 0 {
					buffers = new(Buffers)
				}
				for range reads {
					ctx, cancel := context.WithCancel(WithMemory(t.Context(), &fixedMemory{}))
					leave := time.AfterFunc(rand.N(8*f.slowly), cancel)
					states, err := g.States(ctx, testBucket, own, WithValue, buffers)
					leave.Stop()
					cancel()
					if err != nil {
						abandoned.Add(1)
					} else {
						time.Sleep(rand.N(3 * f.slowly))
					}
					for i := 0; i < len(own) && err == nil; i++ {
						if got := string(states[i].Value); got != valueOf(own[i]) {
							t.Errorf("key %s has the value %q", own[i], got)
						}
					}
					if buffers != nil {
						buffers.Release()
					}
				}
			})
		}
		all.Wait()
		if n := abandoned.Load(); n == 0 || n > callers*reads/2 {
			t.Errorf("%d of %d reads were abandoned, want some", n, callers*reads)
		}
	})
}

// The keys of a received request alias its buffer, which the transport reuses once the request is answered.
func TestAReroutedReadKeepsNoKeysOfItsRequest(t *testing.T) {
	f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
	cfg := f.config("n1")
	var asked string
	read := cfg.Read
	cfg.Read = func(ctx context.Context, q *wire.Request, into *wire.Answer) ([]byte, time.Duration, error) {
		asked = q.Parts[0].Keys[0]
		return read(ctx, q, into)
	}
	c, err := New(cfg)
	testkit.Must(t, err)
	sent := wire.Request{Op: wire.OpGet, Bucket: testBucket, Level: kv.Linearizable, Parts: []wire.Part{{Shard: 1, Keys: []string{"key"}}}}
	buffer := sent.Append(nil)
	q, err := new(wire.RequestDecoder).Decode(buffer)
	testkit.Must(t, err)
	c.Reroute(t.Context(), f.m, q, new(wire.AnswerWriter))
	clear(buffer)
	if asked != "key" {
		t.Errorf("the rerouted request has the key %q after its buffer was reused", asked)
	}
}

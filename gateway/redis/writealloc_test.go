//go:build !race

package redis_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// forgetful is a store whose sets and increments store nothing, and so allocate nothing.
type forgetful struct{ *memoryStore }

func (forgetful) SetManyFor(context.Context, uint64, []kv.Pair, time.Duration) error { return nil }

func (forgetful) IncrementEach(_ context.Context, _ uint64, each []coordinator.Increment) {
	for i := range each {
		each[i].Sum = each[i].Delta
	}
}

func (forgetful) IncrementMany(_ context.Context, _ uint64, increments []kv.Increment, _ time.Duration) ([]kv.IncrementResult, error) {
	results := make([]kv.IncrementResult, len(increments))
	for i := range increments {
		results[i].Sum = increments[i].Delta
	}
	return results, nil
}

// This test runs in real time, because the simulated network allocates.
func TestPipelinedWritesAllocateNothingForEachCommand(t *testing.T) {
	const commands = 100
	m := newMemoryStore()
	store := m.store()
	store.Write = forgetful{m}
	w := dial(t, serve(t, redis.Config{Store: store}).Addr().String())
	for _, c := range []struct {
		command, reply string
		maxAllocs      float64
	}{
		{"SET key:%d value EX 60", "+OK\r\n", 30}, // measured: 22
		{"INCR key:%d", ":1\r\n", 60},             // measured: 52
	} {
		var pipeline []byte
		for i := range commands {
			pipeline = resp.AppendCommand(pipeline, strings.Fields(fmt.Sprintf(c.command, i))...)
		}
		got := make([]byte, commands*len(c.reply))
		n := testing.AllocsPerRun(50, func() {
			_, err := w.Write(pipeline)
			testkit.Must(t, err)
			_, err = io.ReadFull(w.Conn, got)
			testkit.Must(t, err)
		})
		t.Logf("%s: %v allocations", c.command, n)
		if n > c.maxAllocs || string(got) != strings.Repeat(c.reply, commands) {
			t.Errorf("%s: got %v allocations and %.20q, want at most %v and %q", c.command, n, got, c.maxAllocs, c.reply)
		}
	}
}

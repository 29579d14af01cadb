package replica_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// Writes that arrive during a round share the next one. One that is given up meanwhile is never applied.
func TestWaitingWritesShareAnEntry(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		r := c.leader(parentShard)
		c.delay(time.Millisecond)
		time.Sleep(time.Second)
		before := r.Raft().LastIndex()
		increment := func(client uint64) func(context.Context) []wire.Result {
			wait, err := r.Propose(t.Context(), [][]byte{codec.AppendIncrement(nil, codec.Origin{Client: client, Seq: 1}, 1, fmt.Sprint(client), int64(client))})
			testkit.Must(t, err)
			synctest.Wait()
			return wait
		}
		var waits []func(context.Context) []wire.Result
		for client := range uint64(10) {
			waits = append(waits, increment(client+1))
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if results := increment(11)(ended); len(results) != 0 {
			t.Errorf("a write that was given up has the results %+v, want none", results)
		}
		for i, wait := range waits {
			if got := wait(t.Context()); len(got) != 1 || got[0].Outcome != kv.OutcomeApplied || got[0].Value != uint64(i+1) {
				t.Errorf("client %d got %+v", i+1, got)
			}
		}
		time.Sleep(time.Second)
		if entries := r.Raft().LastIndex() - before; entries != 2 {
			t.Errorf("%d entries, want one for the first write and one for the others", entries)
		}
		testkit.Must(t, r.Data().Get(1, []string{"11"}, func(_ int, p fsm.Pair) error {
			if p.Found() {
				t.Error("the write that was given up was applied")
			}
			return nil
		}))
	})
}

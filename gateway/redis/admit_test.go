package redis_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// fakeIntake refuses everything while it is busy.
type fakeIntake struct {
	busy                 atomic.Bool
	asked, size, tracked atomic.Int64
}

func (f *fakeIntake) Admit(_ context.Context, bytes int64) error {
	f.asked.Add(1)
	f.size.Store(bytes)
	if f.busy.Load() {
		return fmt.Errorf("%w: overloaded", kv.ErrBusy)
	}
	return nil
}

func (f *fakeIntake) Track(bytes int64) func() { return func() { f.tracked.Store(bytes) } }

func TestAnOverloadedNodeRefusesWholeCommands(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const overloaded = "-TRYAGAIN busy: overloaded; nothing was done"
		node := new(fakeIntake)
		s := serve(t, redis.Config{Store: newMemoryStore().store(), Intake: node})
		w, other := dial(t, s.Addr().String()), dial(t, s.Addr().String())
		const ok, queued = "+OK", "+QUEUED"
		w.expect("SET a 1\r\nSET b 1\r\nGET a\r\n", ok, ok, "$1\r\n1")
		if node.asked.Load() != 1 {
			t.Errorf("a pipeline asked %d times, want once", node.asked.Load())
		}

		node.busy.Store(true)
		w.expect("SET a 2\r\nPING\r\nGET a\r\nSELECT 0\r\nDBSIZE\r\nEVAL \"return 1\" 0\r\n", overloaded, "+PONG", overloaded, ok, overloaded, overloaded)
		w.expect("MULTI\r\nSET a 2\r\nSET b 2\r\nEXEC\r\nEXEC\r\n", ok, queued, queued, overloaded, "-ERR EXEC without MULTI")
		w.expect("CLIENT REPLY SKIP\r\nSET quiet 1\r\nPING\r\n", "+PONG")

		// A transaction that begins during an overload is still atomic, and still guarded by its WATCH.
		w.expect("WATCH a\r\nMULTI\r\nSET b 3\r\n", ok, ok, queued)
		node.busy.Store(false)
		other.expect("MGET a b quiet\r\nSET a 4\r\n", "*3"+strings.Repeat("\r\n$1\r\n1", 3), ok)
		w.expect("EXEC\r\n", "*-1")

		w.expect("MULTI\r\nSET b "+strings.Repeat("x", 10_000)+"\r\n", ok, queued)
		w.expect("EXEC\r\n", "*1\r\n"+ok)
		if node.size.Load() < 10_000 || node.tracked.Load() < 10_000 {
			t.Errorf("a transaction of 10,000 bytes is admitted as %d, and tracked as %d", node.size.Load(), node.tracked.Load())
		}
	})
}

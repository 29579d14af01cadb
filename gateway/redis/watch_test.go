package redis_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// failingChecks fails every WATCH while it is down.
type failingChecks struct {
	*memoryStore
	down *atomic.Bool
}

func (f failingChecks) Checks(ctx context.Context, bucket uint64, keys []string) ([]kv.Change, error) {
	if f.down.Load() {
		return nil, kv.ErrUnavailable
	}
	return f.memoryStore.Checks(ctx, bucket, keys)
}

func TestAFailedWatchAbortsItsTransaction(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m, down := newMemoryStore(), new(atomic.Bool)
		store := m.store()
		store.State = failingChecks{m, down}
		w := dial(t, serve(t, redis.Config{Store: store, Limits: kv.Limits{BatchKeys: 10, ValueBytes: 1000}}).Addr().String())
		const aborted, committed = "-EXECABORT Transaction discarded because a WATCH has failed.", "*1\r\n+OK"
		exec := func(want string) {
			t.Helper()
			w.expect("multi\r\nset a 1\r\nexec\r\n", "+OK", "+QUEUED", want)
		}
		fail := func() {
			t.Helper()
			down.Store(true)
			w.expect("watch a b\r\n", "-TRYAGAIN unavailable")
			down.Store(false)
		}

		fail()
		exec(aborted)
		exec(committed)
		w.expect("watch"+strings.Repeat(" k", 11)+"\r\n", "-ERR too large: more watched keys than a batch may have")
		exec(aborted)
		w.expect(encode("watch", strings.Repeat("k", 1001)), "-ERR too large: an argument of 1001 bytes, at most 1000 are allowed")
		exec(aborted)

		for _, c := range []struct{ next, reply, want string }{
			{"watch a", "+OK", aborted}, {"watch b a", "+OK", committed}, {"unwatch", "+OK", committed}, {"reset", "+RESET", committed},
		} {
			fail()
			w.expect(c.next+"\r\n", c.reply)
			exec(c.want)
		}
	})
}

func TestARunningNodeKeepsAConnectionWithAWatch(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var excluded atomic.Bool
		m := newMemoryStore()
		s := serve(t, redis.Config{Store: m.store(), Excluded: excluded.Load, Others: func(context.Context) []string { return []string{"b.test:2"} }})
		idle, w := dial(t, s.Addr().String()), dial(t, s.Addr().String())
		idle.expect("sentinel replicas mymaster\r\n", "*0")
		w.expect("set a 100\r\nwatch a\r\n", "+OK", "+OK")
		testkit.Await(t, "the node is healthy", s.Healthy)

		excluded.Store(true)
		idle.closedCleanly()
		dial(t, s.Addr().String()).expect("set a 150\r\n", "+OK")
		time.Sleep(redis.FinishTime + time.Second)
		w.expect("get a\r\n", "$3\r\n150")
		w.expect("multi\r\nset a 90\r\nexec\r\n", "+OK", "+QUEUED", "*-1")
		w.closedCleanly()
	})
}

func TestKeysNeedMemoryToo(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store(), CommandBytes: 1 << 20, LoneCommandBytes: 128 << 20}).Addr().String())
		exists := func(keys int) string {
			return fmt.Sprintf("*%d\r\n$6\r\nexists\r\n", keys+1) + strings.Repeat("$1\r\nk\r\n", keys)
		}
		w.expect(exists(600_000), "-ERR too large: 600000 keys, at most 501024 are allowed in one command or transaction")
		for range 2 { // the memory is returned
			w.expect(exists(300_000), ":0")
		}
	})
}

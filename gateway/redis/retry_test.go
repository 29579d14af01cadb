package redis_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestOnlyHarmlessRetriesAreInvited(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.before = func(changes []kv.Change) error {
			if changes[0].Key == "failed" {
				return kv.ErrUnavailable
			}
			return nil
		}
		cfg := redis.Config{Store: m.store()}
		cfg.SetQuietTime(time.Second)
		addr := serve(t, cfg).Addr().String()
		const retried, unretried = "-TRYAGAIN unavailable", "-ERR try again: unavailable"

		w := dial(t, addr)
		w.expect("append failed x\r\n", retried)
		w.expect("append failed x\r\nping\r\nget a\r\n", retried, "+PONG", "$-1")
		w.expect("append failed x\r\nping\r\nincr n\r\n", unretried, "+PONG", ":1")
		w.expect("append failed x\r\nping\r\nflushdb\r\n", unretried, "+PONG", "+OK")
		w.expect("append failed x\r\nincr", unretried)
		w.expect(" n\r\n", ":1")

		// The rest of a longer pipeline may still be on its way.
		long := "append failed " + strings.Repeat("x", 1000) + "\r\n"
		w.send(long)
		time.Sleep(20 * time.Millisecond)
		w.expect("ping\r\nincr n\r\n", unretried, "+PONG", ":2")
		w.expect(long, retried)

		w.expect("client setinfo lib-name ioredis\r\n", "+OK")
		w.expect("append failed x\r\nping\r\nincr n\r\n", retried, "+PONG", ":3")
	})
}

func TestNoWriteFollowsLoadingInItsPipeline(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		strangers := new(anonymous)
		w := dial(t, serve(t, redis.Config{Store: newMemoryStore().store(), Anonymous: strangers, Authenticate: func(context.Context, string, string) (redis.Access, error) {
			return nil, kv.ErrAccessDenied
		}}).Addr().String())
		const loading = "-LOADING the node has just started and does not know the cluster's users yet"

		w.expect("get a\r\nincr", loading)
		strangers.state.Store(1)
		w.expect(" n\r\n", loading)
		w.expect("incr n\r\n", ":1")
	})
}

// This test runs in real time, because a script takes no virtual time.
func TestATransactionFailsAsAWholeIfItsScriptIsLate(t *testing.T) {
	t.Parallel()
	m := newMemoryStore()
	w := dial(t, serve(t, redis.Config{Store: m.store(), Timeout: time.Nanosecond}).Addr().String())
	w.expect("multi\r\nset n 1\r\n"+encode("eval", "return 1 --"+strings.Repeat("x", 100), "0")+"exec\r\n",
		"+OK", "+QUEUED", "+QUEUED", "-TRYAGAIN the script did not end in time; nothing was changed")
	if _, set := m.rows["n"]; set {
		t.Error("the transaction's other command has run")
	}
}

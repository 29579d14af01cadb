package redis_test

import (
	"testing"

	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// TestOneKeyPerInvalidation: as in Redis, only BCAST names several keys in a message.
func TestOneKeyPerInvalidation(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.reports = make(chan watch.ShardEvents)
		addr := serve(t, redis.Config{Store: m.store()}).Addr().String()
		w, all := tracker(t, addr, ""), tracker(t, addr, "bcast")
		w.expect("mget a b\r\n", "*2\r\n_\r\n_")
		m.reports <- told(set("a"), set("b"))
		w.expect("", changed("a"), changed("b"))
		all.expect("", changed("a", "b"))
	})
}

// TestOwnWritesAreInvalidatedFirst: the feed reports nothing, so the messages are only those for the client's own writes.
func TestOwnWritesAreInvalidatedFirst(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		a, b := changed("a"), changed("b")
		script := func(key string) string { return encode("eval", "return redis.call('incr', KEYS[1])", "1", key) }
		for _, c := range []struct {
			options, send string
			want          []string
		}{
			{"", "set a 1\r\nset a 2\r\nset c 1\r\n", []string{a, "+OK", "+OK", "+OK"}},
			{"", "mset a 1 b 1\r\n", []string{a, b, "+OK"}},
			{"", "get a\r\nincr a\r\n", []string{"_", a, ":1"}},
			{"", "multi\r\nincr a\r\nexec\r\n", []string{"+OK", "+QUEUED", a, "*1\r\n:1"}},
			{"", "multi\r\nset a 1\r\nset b 1\r\nexec\r\n", []string{"+OK", "+QUEUED", "+QUEUED", a, b, "*2\r\n+OK\r\n+OK"}},
			{"", "multi\r\nget a\r\nincr a\r\nexec\r\n", []string{"+OK", "+QUEUED", "+QUEUED", a, "*2\r\n_\r\n:1", a}},
			{"", script("a") + script("b"), []string{a, ":1", a, b, ":1", b}},
			{"", "client reply skip\r\nset a 1\r\n", []string{a}},
			{"", "flushdb\r\nflushall\r\n", []string{dropAll, "+OK", dropAll, "+OK"}},
			{"noloop", "set a 1\r\nflushdb\r\n", []string{"+OK", dropAll, "+OK"}},
			{"bcast prefix a", "mset a 1 b 1 ab 1\r\n" + script("a"), []string{changed("a", "ab"), "+OK", a, ":2"}},
		} {
			for _, tagOrder := range []bool{false, true} {
				w := tracker(t, serve(t, redis.Config{Store: newMemoryStore().store(), TagOrder: tagOrder}).Addr().String(), c.options)
				w.expect("mget a b\r\n", "*2\r\n_\r\n_")
				w.expect(c.send+"ping\r\n", append(c.want, "+PONG")...)
			}
		}
	})
}

// TestAReadAfterAnOwnWriteIsTracked: the invalidation precedes the read, so the key must stay tracked.
func TestAReadAfterAnOwnWriteIsTracked(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.reports = make(chan watch.ShardEvents)
		w := tracker(t, serve(t, redis.Config{Store: m.store()}).Addr().String(), "")
		w.expect("set a 1\r\nget a\r\n", changed("a"), "+OK", "$1\r\n1")
		m.reports <- told(set("a"))
		w.expect("", changed("a"))
	})
}

// TestAFastFeedDoesNotDelayAnOwnInvalidation: the feed's message waits until the connection has replied.
func TestAFastFeedDoesNotDelayAnOwnInvalidation(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newMemoryStore()
		m.reports = make(chan watch.ShardEvents)
		m.before = func([]kv.Change) error {
			m.reports <- told(set("a"))
			m.reports <- told() // waits until the feed has handled it
			return nil
		}
		w := tracker(t, serve(t, redis.Config{Store: m.store()}).Addr().String(), "")
		w.expect("get a\r\n", "_")
		w.expect("append a x\r\n", changed("a"), ":1")
	})
}

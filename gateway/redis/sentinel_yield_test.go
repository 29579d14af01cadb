package redis_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestAnExcludedSentinelYieldsWhileAnotherIsHealthy(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var excluded, alone atomic.Bool
		cfg := redis.Config{Store: newMemoryStore().store(), Excluded: excluded.Load, Others: func(context.Context) []string {
			if alone.Load() {
				return nil
			}
			return []string{"b.test:2"}
		}}
		cfg.SetUnreadyTime(time.Hour)
		s := serve(t, cfg)
		w := dial(t, s.Addr().String())
		w.expect("sentinel replicas mymaster\r\n", "*0")
		excluded.Store(true)
		w.closedCleanly()
		dial(t, s.Addr().String()).expect("sentinel masters\r\nget a\r\n", "*0", "$-1")
		alone.Store(true)
		testkit.Await(t, "the last Sentinel names itself", s.Healthy)
		alone.Store(false)
		testkit.Await(t, "it yields again", func() bool { return !s.Healthy() })
		excluded.Store(false)
		testkit.Await(t, "it names itself after its recovery", s.Healthy)
	})
}

func TestAnExcludedSentinelLeavesNoClientWithoutAMaster(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const question = "sentinel get-master-addr-by-name mymaster\r\n"
		var excluded atomic.Bool
		cfg := redis.Config{
			Store: newMemoryStore().store(), Advertise: "a.test:1", Excluded: excluded.Load,
			Others: func(context.Context) []string { return []string{"b.test:2"} },
		}
		cfg.SetUnreadyTime(100 * time.Millisecond)
		s := serve(t, cfg)
		w := dial(t, s.Addr().String())
		w.expect(question, array("a.test", "1"))
		excluded.Store(true)
		w.closedCleanly()

		w = dial(t, s.Addr().String())
		w.expect("client setinfo lib-name redis-py\r\n"+question, "+OK", array("b.test", "2"))
		w.send("sentinel masters\r\n")
		if got := w.answer(); !strings.Contains(got, "b.test") {
			t.Errorf("got %q, want the healthy node", got)
		}

		w = dial(t, s.Addr().String())
		w.expect("client setinfo lib-name go-redis\r\n", "+OK")
		testkit.Await(t, "it names itself to a client that keeps asking", func() bool {
			w.send(question)
			return strings.Contains(w.answer(), "a.test")
		})
	})
}

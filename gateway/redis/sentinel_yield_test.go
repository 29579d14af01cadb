package redis_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
)

func TestAnExcludedSentinelYieldsWhileAnotherIsHealthy(t *testing.T) {
	t.Parallel()
	var excluded, alone atomic.Bool
	s := serve(t, redis.Config{Store: newMemoryStore().store(), Excluded: excluded.Load, Others: func(context.Context) []string {
		if alone.Load() {
			return nil
		}
		return []string{"b.test:2"}
	}})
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
}

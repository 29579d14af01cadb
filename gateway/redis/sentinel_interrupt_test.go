package redis_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// stalledIncrements is a store whose increments wait for a leader until they are interrupted.
type stalledIncrements struct {
	*memoryStore
	begun, ended atomic.Bool
}

func (s *stalledIncrements) IncrementEach(ctx context.Context, _ uint64, each []coordinator.Increment) {
	s.begun.Store(true)
	<-ctx.Done()
	for i := range each {
		each[i].Err = errors.Join(kv.ErrUnknown, context.Cause(ctx))
	}
	s.ended.Store(true)
}

// When its subscription ends, node-redis moves to another node and resends all unanswered commands.
func TestASentinelAnswersStalledWritesBeforeItsClientsLeave(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		store := &stalledIncrements{memoryStore: newMemoryStore()}
		cfg := redis.Config{Store: store.store(), Timeout: time.Hour, Ready: func(context.Context) error {
			if store.begun.Load() {
				return kv.ErrUnavailable
			}
			return nil
		}}
		cfg.Store.Write = store
		cfg.SetUnreadyTime(100 * time.Millisecond)
		s := serve(t, cfg)
		testkit.Await(t, "the server is healthy", s.Healthy)
		subscriber, writer := dial(t, s.Addr().String()), dial(t, s.Addr().String())
		subscriber.expect("sentinel replicas mymaster\r\nsubscribe +sdown\r\n",
			"*0", "*3\r\n$9\r\nsubscribe\r\n$6\r\n+sdown\r\n:1")
		writer.send("incr n\r\n")
		testkit.Await(t, "the server is unhealthy", func() bool { return !s.Healthy() })

		dial(t, s.Addr().String()).expect("echo a\r\n", "$1\r\na")
		if !store.ended.Load() {
			t.Error("a new connection was served while the subscriber was held")
		}
		subscriber.closedCleanly()
		if !store.ended.Load() {
			t.Fatal("the subscription has ended before the write")
		}
		if got, want := writer.answer(), "-ERR the write may or may not have been applied"; !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

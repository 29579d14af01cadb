package redis_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// recreatedStore has a bucket that can be deleted and created again. Its keys then have the same versions, as they
// may if they are in other shards.
type recreatedStore struct {
	*memoryStore
	recreated atomic.Uint64
}

func (s *recreatedStore) OpenBucket(context.Context, string) (uint64, error) {
	return bucketID + s.recreated.Load(), nil
}

func (s *recreatedStore) States(ctx context.Context, bucket uint64, keys []string, detail coordinator.Detail, buffers *coordinator.Buffers) ([]coordinator.KeyState, error) {
	if bucket != bucketID+s.recreated.Load() {
		return nil, kv.ErrNoSuchStore
	}
	return s.memoryStore.States(ctx, bucket, keys, detail, buffers)
}

func TestWatchNoticesANewBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := &recreatedStore{memoryStore: newMemoryStore()}
		store := s.store()
		store.Buckets, store.Read = s, s
		addr := serve(t, redis.Config{Store: store}).Addr().String()
		w := dial(t, addr)
		w.expect("set a 1\r\nwatch a\r\n", "+OK", "+OK")
		s.recreated.Add(1)
		dial(t, addr).expect("get a\r\n", "$1\r\n1")
		w.expect("multi\r\nset a 2\r\nexec\r\n", "+OK", "+QUEUED", "*-1")
		w.expect("watch a\r\nmulti\r\nset a 2\r\nexec\r\n", "+OK", "+OK", "+QUEUED", "*1\r\n+OK")
	})
}

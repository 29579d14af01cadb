package adapter

import (
	"context"
	"errors"
	"fmt"
	"unsafe"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/kv"
)

// Redis is a server of the Redis protocol.
type Redis struct {
	Client *redis.Client
	Wait   bool // set if writes wait for a replica
}

// GetMany sends MGET.
func (s Redis) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	got, err := s.Client.MGet(ctx, keys...).Result()
	if err != nil {
		return nil, err
	}
	out := make([]*kv.Pair, len(keys))
	for i, value := range got {
		if text, ok := value.(string); ok {
			out[i] = pairOf(keys[i], text)
		}
	}
	return out, nil
}

// SetMany sends MSET.
func (s Redis) SetMany(ctx context.Context, pairs []kv.Pair) error {
	args := make([]any, 0, 2*len(pairs))
	for i := range pairs {
		args = append(args, pairs[i].Key, pairs[i].Value)
	}
	return s.Write(ctx, func(p redis.Pipeliner) { p.MSet(ctx, args...) })
}

// DeleteMany sends DEL.
func (s Redis) DeleteMany(ctx context.Context, keys []string) error {
	return s.Write(ctx, func(p redis.Pipeliner) { p.Del(ctx, keys...) })
}

// Write sends commands. WAIT 1 follows in the same pipeline, because it applies to the writes of
// its own connection.
func (s Redis) Write(ctx context.Context, command func(redis.Pipeliner)) error {
	pipe := s.Client.Pipeline()
	command(pipe)
	if !s.Wait {
		_, err := pipe.Exec(ctx)
		return err
	}
	replicas := redis.NewIntCmd(ctx, "wait", 1, 0)
	_ = pipe.Process(ctx, replicas) // Exec returns its error
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	if n, err := replicas.Result(); err != nil || n < 1 {
		return fmt.Errorf("%d replicas have it, want 1: %w", n, err)
	}
	return nil
}

// pairOf does not copy the value, because that would slow only these stores.
func pairOf(key, value string) *kv.Pair {
	return &kv.Pair{Key: key, Value: unsafe.Slice(unsafe.StringData(value), len(value))}
}

// RedisCluster is a Redis Cluster or Valkey Cluster. Commands cannot span slots there, so a batch is a
// pipeline with one command for each key. Writes don't wait for replicas.
type RedisCluster struct{ Client *redis.ClusterClient }

// GetMany sends a pipeline of GET.
func (s RedisCluster) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	pipe := s.Client.Pipeline()
	gets := make([]*redis.StringCmd, len(keys))
	for i, key := range keys {
		gets[i] = pipe.Get(ctx, key)
	}
	_, _ = pipe.Exec(ctx) // each command has its own error
	out := make([]*kv.Pair, len(keys))
	for i, get := range gets {
		switch err := get.Err(); {
		case err == nil:
			out[i] = pairOf(keys[i], get.Val())
		case !errors.Is(err, redis.Nil):
			return nil, err
		}
	}
	return out, nil
}

// SetMany sends a pipeline of SET.
func (s RedisCluster) SetMany(ctx context.Context, pairs []kv.Pair) error {
	pipe := s.Client.Pipeline()
	for i := range pairs {
		pipe.Set(ctx, pairs[i].Key, pairs[i].Value, 0)
	}
	_, err := pipe.Exec(ctx)
	return err
}

// DeleteMany sends a pipeline of DEL.
func (s RedisCluster) DeleteMany(ctx context.Context, keys []string) error {
	pipe := s.Client.Pipeline()
	for _, key := range keys {
		pipe.Del(ctx, key)
	}
	_, err := pipe.Exec(ctx)
	return err
}

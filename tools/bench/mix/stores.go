package mix

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/tools/bench/adapter"
)

// Store runs one batch, and returns how many keys a read has found.
type Store func(ctx context.Context, op string, pairs []kv.Pair, ttl time.Duration) (found int, err error)

func keysOf(pairs []kv.Pair) []string {
	keys := make([]string, len(pairs))
	for i, p := range pairs {
		keys[i] = p.Key
	}
	return keys
}

// Bucket returns a Store that uses the Go client.
func Bucket(bucket *client.Bucket) Store {
	return func(ctx context.Context, op string, pairs []kv.Pair, ttl time.Duration) (int, error) {
		b := bucket.Expiring(ttl)
		switch op {
		case "get":
			got, err := b.GetMany(ctx, keysOf(pairs))
			return len(slices.DeleteFunc(got, func(p *kv.Pair) bool { return p == nil })), err
		case "delete":
			return 0, b.DeleteMany(ctx, keysOf(pairs))
		case "add", "incr":
			return 0, update(ctx, b, op, pairs)
		}
		return 0, b.SetMany(ctx, pairs)
	}
}

// Redis returns a Store that sends each batch to a random server, as one command or one pipeline.
func Redis(servers []adapter.Redis) Store {
	return func(ctx context.Context, op string, pairs []kv.Pair, ttl time.Duration) (int, error) {
		s := servers[rand.IntN(len(servers))]
		switch {
		case op == "get":
			got, err := s.Client.MGet(ctx, keysOf(pairs)...).Result()
			return len(slices.DeleteFunc(got, func(v any) bool { return v == nil })), err
		case op == "delete":
			return 0, s.DeleteMany(ctx, keysOf(pairs))
		case op == "set" && ttl == 0:
			return 0, s.SetMany(ctx, pairs)
		}
		return 0, s.Write(ctx, func(pipe redis.Pipeliner) {
			for _, p := range pairs {
				switch op {
				case "incr":
					pipe.Incr(ctx, p.Key)
				case "add":
					pipe.SetNX(ctx, p.Key, p.Value, ttl)
				default:
					pipe.Set(ctx, p.Key, p.Value, ttl)
				}
			}
		})
	}
}

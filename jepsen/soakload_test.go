//go:build linux

package jepsen

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/kv"
)

const (
	soakKeys    = 20_000 // overwritten again and again, so that the size of the data is constant
	soakCallers = 8
	soakBatch   = 50
	soakValue   = 4 << 10 // maximum size of an ordinary value
	soakLarge   = 1 << 20 // maximum size of a large value
	// soakPause is a caller's average pause. With a steady rate, the live set and the calls in each log entry do not
	// depend on the speed of the machine.
	soakPause = 300 * time.Millisecond
	// churnKeys is how many keys of each kind are written in a second.
	churnKeys = 200
	// longTTL outlasts any run, so only deletions free the space of its keys.
	longTTL = 30 * 24 * time.Hour
)

// count counts a call. It returns the call's error, unless a restart or another caller explains it.
func (s *soak) count(ctx context.Context, err error) error {
	if err == nil {
		s.calls.Add(1)
	}
	if err == nil || ctx.Err() != nil || workload.Explained(err) || errors.Is(err, kv.ErrConflict) {
		return nil
	}
	return err
}

// churn keeps a constant number of keys alive, which expire, are extended or are deleted.
func (s *soak) churn(ctx context.Context) error {
	const ttl, lifeOfTokens = 20 * time.Second, 5
	b, err := s.h.client(false).EnsureBucket(ctx, "churn", kv.BucketOptions{})
	if err != nil {
		return err
	}
	random := rand.New(rand.NewPCG(1, 2))
	sessions := newPairs(random, 32)
	var tokens []string
	for range wait.Every(ctx, time.Second) {
		issued := newPairs(random, 1000) // each expiry row has a copy of its key
		for _, p := range issued {
			tokens = append(tokens, p.Key)
		}
		err := errors.Join(
			s.count(ctx, b.Expiring(ttl).SetMany(ctx, newPairs(random, 32))),
			s.count(ctx, b.Expiring(ttl).SetMany(ctx, sessions)),
			s.count(ctx, b.Expiring(longTTL).SetMany(ctx, issued)),
		)
		if len(tokens) > lifeOfTokens*churnKeys {
			err = errors.Join(err, s.count(ctx, b.DeleteMany(ctx, tokens[:churnKeys])))
			tokens = tokens[churnKeys:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// newPairs returns pairs with random keys.
func newPairs(random *rand.Rand, keyBytes int) []kv.Pair {
	pairs := make([]kv.Pair, churnKeys)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: hex.EncodeToString(randomBytes(random, keyBytes/2)), Value: randomBytes(random, 256)}
	}
	return pairs
}

// load makes all kinds of calls until ctx ends. Each caller regularly opens a new client, so
// that sessions begin and end.
func (s *soak) load(ctx context.Context, caller int) error {
	const callsOfAClient = 100
	random := rand.New(rand.NewPCG(uint64(caller), 1))
	for ctx.Err() == nil {
		c := s.h.client(caller%2 == 1)
		b := s.h.open(c)
		for range callsOfAClient {
			wait.For(ctx, time.Duration(random.Int64N(int64(2*soakPause))))
			if err := s.count(ctx, s.call(ctx, b, random)); err != nil {
				return err
			}
			if ctx.Err() != nil {
				break
			}
		}
		if err := c.Close(); err != nil {
			return err
		}
	}
	return nil
}

func soakKey(random *rand.Rand) string { return fmt.Sprintf("soak-%05d", random.IntN(soakKeys)) }

func soakBytes(random *rand.Rand, maxBytes int) []byte {
	return randomBytes(random, 1+random.IntN(maxBytes))
}

func randomBytes(random *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	return b
}

func (s *soak) call(ctx context.Context, b *client.Bucket, random *rand.Rand) error {
	keys := make([]string, soakBatch)
	pairs := make([]kv.Pair, soakBatch)
	for i := range keys {
		keys[i] = soakKey(random)
		pairs[i] = kv.Pair{Key: keys[i], Value: soakBytes(random, soakValue)}
	}
	switch n := random.IntN(100); {
	case n < 40:
		return b.SetMany(ctx, pairs)
	case n < 75:
		_, err := b.GetMany(ctx, keys)
		return err
	case n < 80:
		return b.DeleteMany(ctx, keys)
	case n < 88:
		_, err := b.Increment(ctx, "soak-counter", 1)
		return err
	case n < 94:
		_, version, _, err := b.GetVersion(ctx, keys[0])
		if err == nil {
			_, err = b.CompareAndSwap(ctx, keys[0], version, pairs[0].Value)
		}
		return err
	case n < 98:
		_, _, err := b.ListKeys(ctx, random.Uint64())
		return err
	default:
		return b.Set(ctx, fmt.Sprintf("soak-large-%d", random.IntN(20)), soakBytes(random, soakLarge))
	}
}

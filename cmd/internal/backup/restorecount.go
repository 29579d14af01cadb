package backup

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// This file counts the result of a restore from an archive, which may write a key many times.

const (
	// countsAtOnce is how many buckets are counted concurrently. Each count asks all shards.
	countsAtOnce = 8
	// maxExpiredKeys bounds the memory of expiredKeys to about 40 MB.
	maxExpiredKeys = 1 << 20
)

// countPairs returns how many pairs the restored buckets have. It asks the cluster, because a
// change does not say whether its key existed, and remembering all keys takes unbounded memory.
func (s *restoreRun) countPairs(ctx context.Context) (int64, error) {
	var pairs atomic.Int64
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(countsAtOnce)
	for _, to := range s.buckets {
		if !to.existed && !to.changed {
			pairs.Add(to.pairs.Load())
			continue
		}
		calls.Go(func() error {
			n, err := s.count(ctx, to)
			if err != nil {
				return fmt.Errorf("bucket %q: %w", to.name, err)
			}
			pairs.Add(int64(n))
			return nil
		})
	}
	if err := calls.Wait(); err != nil {
		return 0, err
	}
	return pairs.Load(), nil
}

func (s *restoreRun) count(ctx context.Context, to *destination) (pairs int, err error) {
	b := to.bucket
	if to.load != nil { // it has another name by now
		if b, err = s.to.Bucket(ctx, to.name); err != nil {
			return 0, err
		}
	}
	return b.Reading(kv.Linearizable).Count(ctx, "")
}

// expiredKeys is the set of keys whose newest pair so far has expired. A nil set records nothing.
type expiredKeys struct {
	mu         sync.Mutex // guards the fields below
	hashes     map[uint64]struct{}
	overflowed bool // whether the set lacks keys because it was full
}

// record notes whether the newest pair of a key has expired.
func (e *expiredKeys) record(bucket uint64, key []byte, expired bool) {
	if e == nil {
		return
	}
	hash := sharding.Hash(bucket, key)
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case !expired:
		delete(e.hashes, hash)
	case len(e.hashes) < maxExpiredKeys:
		e.hashes[hash] = struct{}{}
	default:
		e.overflowed = true
	}
}

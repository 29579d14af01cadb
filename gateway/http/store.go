package httpapi

import (
	"context"
	"errors"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Store gives access to the pairs. Over creates one from a coordinator.
type Store struct {
	// Reading returns the reads of a consistency level. They report the age of stale data to aged.
	Reading func(level kv.Level, aged func(age time.Duration)) Reads
	Write   writes
	Change  changes
	Update  updates
	Buckets buckets
	// Receipts applies writes with an Idempotency-Key once.
	Receipts *coordinator.Receipts
	Watch    func(ctx context.Context, o watch.Options) (Watcher, error)
	// Map returns the newest map of the shards, so that a range can ask them in parallel.
	Map func() *sharding.Map
}

// Reads are reads at one consistency level.
type Reads interface {
	States(ctx context.Context, bucket uint64, keys []string, detail coordinator.Detail) ([]coordinator.KeyState, error)
	Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error)
	ListFiltered(ctx context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error)
}

type writes interface {
	SetManyFor(ctx context.Context, bucket uint64, pairs []kv.Pair, ttl time.Duration) error
	Increment(ctx context.Context, bucket uint64, key string, delta int64) (int64, error)
	Remove(ctx context.Context, bucket uint64, keys []string) (removed int, err error)
}

type changes interface {
	Change(ctx context.Context, bucket uint64, changes []kv.Change) (uint64, error)
	ChangeMany(ctx context.Context, bucket uint64, changes []kv.Change) error
}

type updates interface {
	CompareAndSwapMany(ctx context.Context, bucket uint64, changes []kv.Change) ([]kv.SwapResult, error)
	IncrementMany(ctx context.Context, bucket uint64, increments []kv.Increment, ttl time.Duration) ([]kv.IncrementResult, error)
}

type buckets interface {
	OpenBucket(ctx context.Context, name string) (id uint64, err error)
	CreateBucketWith(ctx context.Context, name string, o kv.BucketOptions) error
	BucketInfo(ctx context.Context, name string) (kv.BucketInfo, error)
	SetOrdered(ctx context.Context, name string, ordered bool) error
	ListBuckets(ctx context.Context) ([]string, error)
	BucketSizes(ctx context.Context) ([]kv.BucketSize, error)
	BucketSize(ctx context.Context, name string) (kv.BucketSize, error)
	SetQuota(ctx context.Context, name string, bytes int64) error
	DeleteBucket(ctx context.Context, name string) error
}

// Watcher is a watch.Watcher.
type Watcher interface {
	Begin(ctx context.Context) error
	Next(ctx context.Context) (events []kv.Event, gone bool, err error)
	Reset(ctx context.Context, reads watch.PresentReads, tell func(events []kv.Event) error) error
	Token() string
	Close()
}

// Over returns a Store that uses a coordinator.
func Over(c *coordinator.Coordinator) Store {
	sessions := c.NewSessions()
	// Requests share a reader, except for stale reads: each of those reports its own age.
	shared := make(map[kv.Level]Reads)
	for _, level := range []kv.Level{kv.Linearizable, kv.Leader, kv.Lease} {
		shared[level] = coordinator.NewGatewayReader(c.Reading(level, nil))
	}
	return Store{
		Map: c.Map,
		Reading: func(level kv.Level, aged func(age time.Duration)) Reads {
			if reads, ok := shared[level]; ok {
				return reads
			}
			return coordinator.NewGatewayReader(c.Reading(level, aged))
		},
		Write: coordinator.NewGatewayWriter(c, sessions), Change: sessions, Update: sessions, Buckets: c, Receipts: c.NewReceipts(),
		Watch: func(ctx context.Context, o watch.Options) (Watcher, error) {
			return c.Watch(ctx, o)
		},
	}
}

// writes returns where the request's sets, increments and deletions go.
func (c *request) writes() writes {
	if c.attempt != nil {
		return c.attempt
	}
	return c.h.cfg.Store.Write
}

// changes returns where the request's changes go.
func (c *request) changes() changes {
	if c.attempt != nil {
		return c.attempt
	}
	return c.h.cfg.Store.Change
}

// updates returns where the request's batch of swaps or increments goes.
func (c *request) updates() updates {
	if c.attempt != nil {
		return c.attempt
	}
	return c.h.cfg.Store.Update
}

// buckets returns where the request creates a bucket or sets its options.
func (c *request) buckets() (buckets, error) {
	if c.attempt != nil {
		return c.attempt.Buckets()
	}
	return c.h.cfg.Store.Buckets, nil
}

// maxOpened limits how many bucket ids are cached: some MiB.
const maxOpened = 10_000

// inBucket calls do with the id of the request's bucket. If the cached id is out of date because the bucket was
// deleted and recreated, it calls do again with the new id, which is safe: the first call cannot have changed
// anything.
func (c *request) inBucket(do func(ctx context.Context, bucket uint64) error) error {
	ctx, cancel := c.context()
	defer cancel()
	if c.attempt != nil {
		return do(ctx, c.attempt.Bucket)
	}
	if id, ok := c.h.opened.Load(c.bucket); ok {
		err := do(ctx, id.(uint64))
		if !errors.Is(err, kv.ErrNoSuchStore) {
			return err
		}
		c.h.opened.Delete(c.bucket)
	}
	id, err := c.h.cfg.Store.Buckets.OpenBucket(ctx, c.bucket)
	if err != nil {
		return err
	}
	if c.h.added.Add(1) > maxOpened {
		c.h.opened.Clear()
		c.h.added.Store(0)
	}
	c.h.opened.Store(c.bucket, id)
	return do(ctx, id)
}

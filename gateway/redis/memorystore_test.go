package redis_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// memoryStore is an in-memory store with one bucket.
type memoryStore struct {
	mu      sync.Mutex
	id      uint64
	version uint64
	setAt   map[string]uint64 // the version with which each key was last set, even if it is gone
	rows    map[string]row
	before  func(changes []kv.Change) error // called before each change; may be nil
	reports chan watch.ShardEvents          // what Follow reports; nil: nothing
	away    int                             // how many shards Follow cannot reach at first
}

type row struct {
	value   string
	version uint64
	end     time.Time
	kind    kv.Type
}

func newMemoryStore() *memoryStore {
	return &memoryStore{id: bucketID, rows: make(map[string]row), setAt: make(map[string]uint64)}
}

func newSpreadStore() *memoryStore {
	m := newMemoryStore()
	m.id &^= sharding.OneSlot
	return m
}

func (m *memoryStore) store() redis.Store {
	return redis.Store{Read: m, State: m, Search: m, Write: m, Change: m, Buckets: m, Changes: m, Replicas: func() int { return 3 },
		Map: func() *sharding.Map { return nil }, Format: func() int { return codec.NewestVersion }}
}

const bucketID = sharding.HashTags | sharding.OneSlot | 1

func (m *memoryStore) OpenBucket(context.Context, string) (uint64, error) { return m.id, nil }

func (m *memoryStore) CreateBucketWith(context.Context, string, kv.BucketOptions) error { return nil }

func (m *memoryStore) BucketSize(context.Context, string) (kv.BucketSize, error) {
	return kv.BucketSize{}, kv.ErrUnavailable
}

func (m *memoryStore) Positions(context.Context) ([]coordinator.WatchPart, error) { return nil, nil }

// Follow reports the events that a test sends. Events without shards mean that the bucket was deleted.
func (m *memoryStore) Follow(ctx context.Context, _ uint64, _ []coordinator.WatchPart, tell func(watch.ShardEvents)) error {
	tell(watch.ShardEvents{Shard: 1, Shards: 1 + m.away, Missed: true})
	for {
		select {
		case n := <-m.reports:
			if n.Shards == 0 {
				return kv.ErrNoSuchStore
			}
			tell(n)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (m *memoryStore) row(key string) (row, bool) {
	r, ok := m.rows[key]
	return r, ok && (r.end.IsZero() || time.Now().Before(r.end))
}

func (m *memoryStore) put(key string, value []byte, end time.Time) {
	m.putAs(kv.TypeString, key, value, end)
}

func (m *memoryStore) putAs(kind kv.Type, key string, value []byte, end time.Time) {
	m.version++
	m.setAt[key] = m.version
	m.rows[key] = row{string(value), m.version, end, kind}
}

func after(ttl time.Duration) time.Time {
	if ttl == 0 {
		return time.Time{}
	}
	return time.Now().Add(ttl)
}

func (m *memoryStore) Items(_ context.Context, _ uint64, keys []string) ([]*kv.Item, error) {
	if err := (kv.Limits{}).WithDefaults().CheckKeys(keys); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]*kv.Item, len(keys))
	for i, key := range keys {
		if r, ok := m.row(key); ok {
			out[i] = &kv.Item{Value: []byte(r.value), Version: r.version, Type: r.kind}
			if !r.end.IsZero() {
				out[i].TTL = time.Until(r.end)
			}
		}
	}
	return out, nil
}

func (m *memoryStore) ItemsAtOnce(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	return m.Items(ctx, bucket, keys)
}

func (m *memoryStore) Versions(ctx context.Context, bucket uint64, keys []string) ([]uint64, error) {
	items, err := m.Items(ctx, bucket, keys)
	out := make([]uint64, len(items))
	for i, item := range items {
		if item != nil {
			out[i] = item.Version
		}
	}
	return out, err
}

func (m *memoryStore) Checks(_ context.Context, _ uint64, keys []string) ([]kv.Change, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	checks := make([]kv.Change, len(keys))
	for i, key := range keys {
		checks[i] = kv.Change{Key: key, Check: true, Absence: m.version + 1}
		if r, ok := m.row(key); ok {
			checks[i].Version, checks[i].Absence = r.version, 0
		}
	}
	return checks, nil
}

func (m *memoryStore) States(ctx context.Context, bucket uint64, keys []string, _ coordinator.Detail, _ *coordinator.Buffers) ([]coordinator.KeyState, error) {
	items, err := m.Items(ctx, bucket, keys)
	out := make([]coordinator.KeyState, len(items))
	for i, item := range items {
		out[i].Recency = coordinator.Settled
		if item != nil {
			out[i].Item = *item
		}
	}
	return out, err
}

func (m *memoryStore) ChangeEach(ctx context.Context, bucket uint64, sets []coordinator.ChangeSet) {
	for i := range sets {
		_, sets[i].Err = m.Change(ctx, bucket, sets[i].Changes)
	}
}

func (m *memoryStore) ChangeMany(ctx context.Context, bucket uint64, changes []kv.Change) error {
	for i := range changes {
		if _, err := m.Change(ctx, bucket, changes[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (m *memoryStore) SetManyFor(_ context.Context, _ uint64, pairs []kv.Pair, ttl time.Duration) error {
	if err := (kv.Limits{}).WithDefaults().CheckPairs(pairs); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range pairs {
		m.put(p.Key, p.Value, after(ttl))
	}
	return nil
}

func (m *memoryStore) IncrementEach(_ context.Context, _ uint64, each []coordinator.Increment) {
	for i, n := range each {
		each[i].Sum, each[i].Err = m.increment(n.Key, n.Delta)
	}
}

func (m *memoryStore) IncrementMany(_ context.Context, _ uint64, increments []kv.Increment, _ time.Duration) ([]kv.IncrementResult, error) {
	results := make([]kv.IncrementResult, len(increments))
	for i, n := range increments {
		results[i].Sum, results[i].Err = m.increment(n.Key, n.Delta)
	}
	return results, nil
}

func (m *memoryStore) increment(key string, delta int64) (int64, error) {
	if err := (kv.Limits{}).WithDefaults().CheckKey(key); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.row(key)
	if !ok {
		r = row{value: "0"}
	}
	n, err := strconv.ParseInt(r.value, 10, 64)
	sum := n + delta
	if err != nil || strconv.FormatInt(n, 10) != r.value {
		return 0, fmt.Errorf("%w: no number", kv.ErrInvalid)
	}
	if (sum > n) != (delta > 0) && delta != 0 {
		return 0, coordinator.ErrOverflow
	}
	m.put(key, strconv.AppendInt(nil, sum, 10), r.end)
	return sum, nil
}

func (m *memoryStore) Remove(_ context.Context, _ uint64, keys []string) (removed int, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range keys {
		if _, ok := m.row(key); ok {
			removed++
		}
		delete(m.rows, key)
	}
	return removed, nil
}

func (m *memoryStore) Change(_ context.Context, bucket uint64, changes []kv.Change) (uint64, error) {
	if err := (kv.Limits{BatchKeys: kv.MaxChanges}).WithDefaults().CheckChanges(changes); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.before != nil {
		if err := m.before(changes); err != nil {
			return 0, err
		}
	}
	for _, c := range changes {
		if sharding.SlotOf(sharding.HashString(bucket, c.Key)) != sharding.SlotOf(sharding.HashString(bucket, changes[0].Key)) {
			return 0, fmt.Errorf("%w: several slots", kv.ErrInvalid)
		}
		if c.Absence != 0 && m.setAt[c.Key] >= c.Absence {
			return 0, coordinator.ErrExisted
		}
		if r, ok := m.row(c.Key); c.Check && (ok != (c.Version != 0) || ok && r.version != c.Version) {
			return 0, kv.ErrConflict
		}
	}
	var deleted uint64
	for _, c := range changes {
		r, ok := m.row(c.Key)
		switch {
		case c.Do == kv.ChangeSet && c.TTL == kv.KeepTTL:
			m.putAs(c.Type, c.Key, c.Value, r.end)
		case c.Do == kv.ChangeSet:
			m.putAs(c.Type, c.Key, c.Value, after(c.TTL))
		case c.Do == kv.ChangeDelete:
			delete(m.rows, c.Key)
			if ok {
				deleted++
			}
		case c.Do == kv.ChangeTTL && ok:
			m.putAs(r.kind, c.Key, []byte(r.value), after(c.TTL))
		}
	}
	if !slices.ContainsFunc(changes, func(c kv.Change) bool { return c.Do != kv.ChangeDelete }) {
		return deleted, nil
	}
	return m.version, nil
}

// pageOfMemory is small enough that tests need several pages.
const pageOfMemory = 100

func (m *memoryStore) ListFiltered(_ context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var keys []string
	for key := range m.rows {
		if _, ok := m.row(key); ok && sharding.HashString(bucket, key) >= cursor && strings.HasPrefix(key, f.Prefix) {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b string) int {
		return cmp.Compare(sharding.HashString(bucket, a), sharding.HashString(bucket, b))
	})
	var page coordinator.Page
	if len(keys) > pageOfMemory {
		page.Next = sharding.HashString(bucket, keys[pageOfMemory])
		keys = keys[:pageOfMemory]
	}
	page.Keys = keys
	if f.Count {
		page.Keys, page.Count = nil, len(keys)
	}
	return page, nil
}

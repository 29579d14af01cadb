package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// missingBucket marks the id of a database whose bucket does not exist yet: the lower bits are the database number.
// Real bucket ids never get that high.
const missingBucket = sharding.HashTags | 1<<62

// errUntagged is returned for a default bucket that contains other data.
var errUntagged = errors.New("has no hash tags, so it was not created for Redis clients: choose another one in the setting redis_databases")

// bucket returns the id of a database's bucket. If the bucket does not exist, the first write creates it: see
// lazyStore.
func (s *Server) bucket(ctx context.Context, db int) (uint64, error) {
	id, err := s.openBucket(ctx, db)
	if errors.Is(err, kv.ErrNoSuchStore) {
		return missingBucket | uint64(db), nil
	}
	return id, err
}

// bucket returns the id of the selected database's bucket.
func (c *conn) bucket() (uint64, error) {
	if id, ok := c.s.opened.Load(c.db); ok {
		return id.(uint64), nil
	}
	ctx, cancel := c.context()
	defer cancel()
	return c.s.bucket(ctx, c.db)
}

// openBucket returns the id of a database's bucket, or kv.ErrNoSuchStore.
func (s *Server) openBucket(ctx context.Context, db int) (uint64, error) {
	if id, ok := s.opened.Load(db); ok {
		return id.(uint64), nil
	}
	name := s.cfg.Databases[db]
	id, err := s.cfg.Store.Buckets.OpenBucket(ctx, name)
	if err != nil {
		return 0, fmt.Errorf("bucket %q of database %d: %w", name, db, err)
	}
	if db != 0 && s.cfg.assigned[db] && id&sharding.HashTags == 0 {
		return 0, fmt.Errorf("bucket %q of database %d %w", name, db, errUntagged)
	}
	s.opened.Store(db, id)
	return id, nil
}

// createBucket returns the id of a database's bucket, and creates the bucket if necessary.
func (s *Server) createBucket(ctx context.Context, db int) (uint64, error) {
	s.creating.Lock() // the writes of a pipeline run concurrently
	defer s.creating.Unlock()
	id, err := s.openBucket(ctx, db)
	if !errors.Is(err, kv.ErrNoSuchStore) {
		return id, err
	}
	name := s.cfg.Databases[db]
	creation := kv.Action{Time: time.Now(), Name: "bucket create", Object: name, Detail: "by the first write"}
	err = s.cfg.Store.Buckets.CreateBucketWith(ctx, name, kv.BucketOptions{HashTags: true})
	if !errors.Is(err, kv.ErrExists) { // otherwise another node was faster
		audit(ctx, creation, err)
	}
	if err != nil && !errors.Is(err, kv.ErrExists) && !errors.Is(err, kv.ErrUnknown) {
		return 0, fmt.Errorf("bucket %q of database %d: %w", name, db, err)
	}
	if id, err = s.openBucket(ctx, db); err == nil {
		s.feeds.created(db)
	}
	return id, err
}

// lazyStore handles databases whose buckets do not exist yet: reads find nothing, and the first write creates the
// bucket.
type lazyStore struct {
	s  *Server
	to Store
}

// lazy returns the store for commands.
func (s *Server) lazy(to Store) Store {
	l := &lazyStore{s, to}
	to.Read, to.State, to.Search, to.Write, to.Change = l, l, l, l, l
	return to
}

// find returns the id of a bucket; false if the bucket does not exist.
func (l *lazyStore) find(bucket uint64) (uint64, bool) {
	if bucket&missingBucket != missingBucket {
		return bucket, true
	}
	if id, created := l.s.opened.Load(int(bucket &^ missingBucket)); created {
		return id.(uint64), true
	}
	return 0, false
}

// create is like find, but creates a missing bucket.
func (l *lazyStore) create(ctx context.Context, bucket uint64) (uint64, error) {
	if id, ok := l.find(bucket); ok {
		return id, nil
	}
	return l.s.createBucket(ctx, int(bucket&^missingBucket))
}

// readKeys reads keys of a bucket. A missing bucket is empty, and keys that are too long to exist are missing.
func readKeys[T any](ctx context.Context, l *lazyStore, bucket uint64, keys []string, missing T, read func(context.Context, uint64, []string) ([]T, error)) ([]T, error) {
	id, ok := l.find(bucket)
	if !ok {
		return slices.Repeat([]T{missing}, len(keys)), nil
	}
	if !slices.ContainsFunc(keys, l.s.tooLong) {
		return read(ctx, id, keys)
	}
	possible := slices.Clone(keys)
	for i, key := range keys {
		if l.s.tooLong(key) {
			possible[i] = "" // keeps the positions
		}
	}
	found, err := read(ctx, id, possible)
	for i := range found {
		if l.s.tooLong(keys[i]) {
			found[i] = missing
		}
	}
	return found, err
}

func (l *lazyStore) States(ctx context.Context, bucket uint64, keys []string, detail coordinator.Detail) ([]coordinator.KeyState, error) {
	missing := coordinator.KeyState{Recency: coordinator.Settled}
	return readKeys(ctx, l, bucket, keys, missing, func(ctx context.Context, id uint64, keys []string) ([]coordinator.KeyState, error) {
		return l.to.Read.States(ctx, id, keys, detail)
	})
}

func (l *lazyStore) ItemsAtOnce(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	return readKeys(ctx, l, bucket, keys, nil, l.to.State.ItemsAtOnce)
}

func (l *lazyStore) Versions(ctx context.Context, bucket uint64, keys []string) ([]uint64, error) {
	return readKeys(ctx, l, bucket, keys, 0, l.to.State.Versions)
}

func (l *lazyStore) ListFiltered(ctx context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
	if id, ok := l.find(bucket); ok {
		return l.to.Search.ListFiltered(ctx, id, cursor, f)
	}
	return coordinator.Page{}, nil
}

func (l *lazyStore) SetManyFor(ctx context.Context, bucket uint64, pairs []kv.Pair, ttl time.Duration) error {
	id, err := l.create(ctx, bucket)
	if err != nil {
		return err
	}
	return l.to.Write.SetManyFor(ctx, id, pairs, ttl)
}

func (l *lazyStore) ChangeMany(ctx context.Context, bucket uint64, changes []kv.Change) error {
	id, err := l.create(ctx, bucket)
	if err != nil {
		return err
	}
	return l.to.Write.ChangeMany(ctx, id, changes)
}

func (l *lazyStore) IncrementEach(ctx context.Context, bucket uint64, each []coordinator.Increment) {
	id, err := l.create(ctx, bucket)
	if err == nil {
		l.to.Write.IncrementEach(ctx, id, each)
		return
	}
	for i := range each {
		each[i].Err = err
	}
}

func (l *lazyStore) Remove(ctx context.Context, bucket uint64, keys []string) (removed int, err error) {
	if id, ok := l.find(bucket); ok {
		return l.to.Write.Remove(ctx, id, keys)
	}
	return 0, nil
}

func (l *lazyStore) Change(ctx context.Context, bucket uint64, changes []kv.Change) (version uint64, err error) {
	id, err := l.create(ctx, bucket)
	if err != nil {
		return 0, err
	}
	return l.to.Change.Change(ctx, id, changes)
}

func (l *lazyStore) ChangeEach(ctx context.Context, bucket uint64, sets []coordinator.ChangeSet) {
	id, err := l.create(ctx, bucket)
	if err == nil {
		l.to.Change.ChangeEach(ctx, id, sets)
		return
	}
	for i := range sets {
		sets[i].Err = err
	}
}

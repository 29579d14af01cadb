package loads

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// pollPause separates the requests for changes. Nodes keep only recent ones, including those of the copy itself.
	pollPause = 50 * time.Millisecond
	// shardsAtOnce is how many shards are asked in parallel, and pageBytes the size of an answer.
	shardsAtOnce, pageBytes = 64, 1 << 20
	// maxChangedBytes bounds the memory for changed keys, each of which counts keyOverhead more than its length.
	maxChangedBytes, keyOverhead = 512 << 20, 64
)

var (
	errTooBusy     = errors.New("programs change the bucket faster than the copy can follow")
	errChangesGone = errors.New("the nodes no longer have all changes since the copy began")
)

// changedKeys collects the keys of a bucket that are set, deleted or expire. It reads the change feed of continuous
// backups, because unlike a watch, that says when it has delivered every acknowledged write.
type changedKeys struct {
	client  *client.Client
	bucket  uint64 // its ID
	timeout time.Duration

	polling wait.Mutex // held by poll; taken before mu

	mu        sync.Mutex // guards the fields below
	positions map[sharding.Shard]position
	keys      map[string]struct{}
	bytes     int
}

// position is how far the changes of a shard have been read.
type position struct {
	index uint64
	time  uint64 // the shard time at index, which differs after a rollback; 0 if it is unknown
	skip  uint32 // how many changes of the next entry have been read
}

// collectChanges returns a changedKeys that misses no write that is applied after the call.
func collectChanges(ctx context.Context, c *client.Client, m *sharding.Map, bucket uint64, timeout time.Duration) (*changedKeys, error) {
	k := &changedKeys{client: c, bucket: bucket, timeout: timeout, positions: make(map[sharding.Shard]position), keys: make(map[string]struct{})}
	for i := range m.Groups {
		k.positions[m.Groups[i].Shard] = position{index: wire.FromNow}
	}
	return k, k.poll(ctx)
}

// follow polls until ctx ends, or it fails.
func (k *changedKeys) follow(ctx context.Context) error {
	for wait.For(ctx, pollPause) {
		if err := k.poll(ctx); err != nil {
			return err
		}
	}
	return nil
}

// poll adds the keys of all writes that were acknowledged before the call.
func (k *changedKeys) poll(ctx context.Context) error {
	k.polling.Lock()
	defer k.polling.Unlock()
	for asked := make(map[sharding.Shard]bool); ; { // until no shard has named a new child
		k.mu.Lock()
		todo := maps.Clone(k.positions)
		k.mu.Unlock()
		if len(todo) == len(asked) {
			return nil
		}
		calls, ctx := errgroup.WithContext(ctx)
		calls.SetLimit(shardsAtOnce)
		for shard, from := range todo {
			if !asked[shard] {
				asked[shard] = true
				calls.Go(func() error { return k.pollShard(ctx, shard, from) })
			}
		}
		if err := calls.Wait(); err != nil {
			return err
		}
	}
}

func (k *changedKeys) pollShard(ctx context.Context, shard sharding.Shard, from position) error {
	for {
		var page *wire.ChangePage
		err := transfer.Retry(ctx, k.timeout, func(ctx context.Context) (err error) {
			q := wire.ChangeRequest{Shard: shard, After: from.index, Skip: from.skip, MaxBytes: pageBytes, KeysOf: k.bucket}
			page, err = k.client.ReadChanges(ctx, q)
			if errors.Is(err, kv.ErrInvalid) { // a parent names its child before the map has it
				return fmt.Errorf("%w: %s", kv.ErrUnavailable, err.Error())
			}
			return err
		})
		if err == nil {
			from, err = k.add(shard, from, page)
		}
		if err != nil {
			return fmt.Errorf("the changes of shard %d: %w", shard, err)
		}
		if page.Complete {
			return nil
		}
	}
}

// add records the page that was read from a position, and returns the next position.
func (k *changedKeys) add(shard sharding.Shard, from position, page *wire.ChangePage) (position, error) {
	begins := from.index == wire.FromNow
	if !begins && (page.Gone || from.time != 0 && page.AfterTime != from.time) {
		return from, errChangesGone
	}
	changes, err := wire.ShardChanges(nil, page.Changes)
	if err != nil {
		return from, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range changes {
		key := changes[i].Key
		if _, known := k.keys[string(key)]; !known {
			k.keys[string(key)] = struct{}{}
			k.bytes += len(key) + keyOverhead
		}
	}
	if k.bytes > maxChangedBytes {
		return from, errTooBusy
	}
	for _, child := range page.Children {
		switch _, known := k.positions[child.Shard]; {
		case known:
		case begins:
			k.positions[child.Shard] = from
		default:
			k.positions[child.Shard] = position{index: child.Born}
		}
	}
	k.positions[shard] = position{index: page.Next, time: page.NextTime, skip: page.Partial}
	return k.positions[shard], nil
}

// take returns the keys that were added since its last call.
func (k *changedKeys) take() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	keys := slices.Collect(maps.Keys(k.keys))
	k.keys, k.bytes = make(map[string]struct{}), 0
	return keys
}

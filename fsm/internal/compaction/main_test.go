package compaction

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const roomWait = 2 * time.Second

var errClosed = errors.New("the store is closed")

// testStore is Pebble with a Compactor that never cuts tables. The tests of package fsm cover cuts.
type testStore struct {
	*Compactor
	cancel context.CancelCauseFunc
}

func open(t *testing.T, fs vfs.FS) testStore {
	done, cancel := context.WithCancelCause(t.Context())
	never := func() bool { return false }
	prefix := func(key []byte) []byte { return key[:keyspaceBytes] }
	c := New(Config{
		TableBytes: 1 << 20, Shape: func() Shape { return Shape{Layers: 6, LayerBytes: 10 << 20} }, StopLayers: 24, AtOnce: 2, TablePrefix: prefix,
		Gaps:    Gaps{Before: prefix, After: prefix, Cut: func(context.Context, []byte) error { return nil }},
		DiskLow: never, HasDamage: never, Damaged: func(pebble.KeyRange) bool { return false },
		Activity: func() Activity { return Activity{} }, AwaitReaders: context.Cause,
		Done: done, Logger: slog.Default(),
	})
	options := &pebble.Options{FS: fs, DisableWAL: true, EventListener: &pebble.EventListener{
		BackgroundError: func(error) {},
		FlushEnd:        func(pebble.FlushInfo) { c.Flushed() },
		CompactionBegin: func(pebble.CompactionInfo) { c.Began() },
		CompactionEnd:   func(info pebble.CompactionInfo) { c.Ended(info.Err) },
	}}
	c.Configure(options)
	db, err := pebble.Open("store", options)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, db.Close()) })
	c.Attach(db)
	return testStore{c, cancel}
}

// withRoomIf returns a file system on which compactions fail after a while, unless there is room.
func withRoomIf(hasRoom func() bool) vfs.FS {
	return pebblefs.Chunked(vfs.NewMem(), func(_ int, forFlush bool) error {
		if forFlush || hasRoom() {
			return nil
		}
		time.Sleep(roomWait)
		if hasRoom() {
			return nil
		}
		return pebblefs.ErrNoRoom
	})
}

func (c testStore) addLayers(t *testing.T, keyspace sharding.Shard, layers int) {
	for range layers {
		testkit.Must(t, c.db.Set(layout.AppendPrefix(nil, keyspace, 1), []byte("value"), pebble.NoSync))
		testkit.Must(t, c.db.Flush())
	}
}

func (c testStore) freeAll(ctx context.Context) error {
	_, err := c.Run(ctx, FreeAll, nil)
	return err
}

func keyspaceRows(keyspace sharding.Shard) pebble.KeyRange { return place{keyspace, AllBuckets}.keys() }

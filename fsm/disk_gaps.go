package fsm

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/sharding"
)

// A gap is a key that no row can have. These functions implement compaction.Gaps.

// gapBefore returns the longest prefix of a key that is too short to be the key of any row.
func gapBefore(key []byte) []byte {
	shortest := layout.NameOffset
	switch {
	case len(key) < layout.NameOffset:
	case keyspaceBucketOf(key).keyspace == sharding.Meta:
	case keyspaceBucketOf(key).keyspace == indexKeyspace:
		shortest = indexBytes
	case layout.BucketOf(key) != 0:
		shortest = layout.PairBytes
	case key[layout.BucketBytes] == layout.TagExpiry:
		shortest = layout.ExpiryKeyBytes
	}
	return key[:min(len(key), shortest-1)]
}

// gapAfter is gapBefore for the other side of a key.
func gapAfter(key []byte) []byte {
	gap := gapBefore(key)
	if len(gap) == len(key) {
		return gap
	}
	if at := keyspaceBucketOf(key); at.keyspace != indexKeyspace && at.bucket == 0 && key[layout.BucketBytes] < layout.TagExpiry {
		return ownRows(at.keyspace).End // before the expiries, which may be many
	}
	return gapBefore(layout.Successor(gap))
}

// cutTables divides the tables of the upper levels that span a gap between rows.
func (ds *diskSpace) cutTables(ctx context.Context, gap []byte) error {
	span := pebble.KeyRange{Start: gap, End: layout.After(gap)}
	levels, err := ds.db.SSTables(pebble.WithKeyRangeFilter(span.Start, span.End))
	if err != nil || len(gap) == 0 || len(slices.Concat(levels[:len(levels)-1]...)) == 0 {
		return err
	}
	ds.room.AdmitManifest()
	return errors.Join(ds.db.Excise(ctx, span), context.Cause(ds.failed)) // see pebbleLog
}

// deleteGaps ingests a table with a tombstone in each of two gaps.
func (ds *diskSpace) deleteGaps(ctx context.Context, before, after []byte) error {
	if err := ds.fs.MkdirAll(ds.stagePath(), 0o755); err != nil {
		return err
	}
	path := ds.stagePath(fmt.Sprintf("gaps-%d.sst", ds.gapTables.Add(1))) // after a crash, Open removes it
	f, err := pebblefs.Chunked(ds.fs, ds.room.AdmitStep).Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), ds.tableOptions)
	if err := errors.Join(w.Delete(before), w.Delete(after), w.Close()); err != nil {
		return errors.Join(err, ds.fs.Remove(path))
	}
	return errors.Join(ds.db.Ingest(ctx, []string{path}), context.Cause(ds.failed)) // see pebbleLog
}

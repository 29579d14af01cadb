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
func (s *Store) cutTables(ctx context.Context, gap []byte) error {
	span := pebble.KeyRange{Start: gap, End: layout.After(gap)}
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(span.Start, span.End))
	if err != nil || len(gap) == 0 || len(slices.Concat(levels[:len(levels)-1]...)) == 0 {
		return err
	}
	s.room.AdmitManifest()
	return errors.Join(s.db.Excise(ctx, span), context.Cause(s.failed)) // see pebbleLog
}

// deleteGaps ingests a table with a tombstone in each of two gaps.
func (s *Store) deleteGaps(ctx context.Context, before, after []byte) error {
	if err := s.fs.MkdirAll(s.stagePath(), 0o755); err != nil {
		return err
	}
	path := s.stagePath(fmt.Sprintf("gaps-%d.sst", s.gapTables.Add(1))) // after a crash, Open removes it
	f, err := pebblefs.Chunked(s.fs, s.room.AdmitStep).Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), s.tableOptions)
	if err := errors.Join(w.Delete(before), w.Delete(after), w.Close()); err != nil {
		return errors.Join(err, s.fs.Remove(path))
	}
	return errors.Join(s.db.Ingest(ctx, []string{path}), context.Cause(s.failed)) // see pebbleLog
}

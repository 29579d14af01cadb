package compaction

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// A compaction rewrites whole tables, and a table of an upper level takes along all those that it spans. So a range
// whose garbage has been freed gets tables of its own, because it will probably have garbage again. All other buckets
// share tables. A restart forgets the boundaries, and the first job in a keyspace finds them again. Separate tables for
// every bucket would mean thousands of files for each flush.

// boundaries has the keys at which tables end within keyspaces.
type boundaries struct {
	mu         sync.Mutex                  // guards byKeyspace; no other lock is taken inside it
	byKeyspace map[sharding.Shard][][]byte // the most recently used first
}

// isolate ends later tables at both ends of a job's ranges.
func (b *boundaries) isolate(job *Job) {
	whole := place{job.Keyspace, AllBuckets}.keys()
	var keys [][]byte
	for _, e := range job.extents {
		keys = append(keys, e.keys.Start, e.keys.End)
	}
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return bytes.Equal(key, whole.Start) || bytes.Equal(key, whole.End) })
	if len(keys) == 0 {
		return
	}
	keys = append(keys, place{job.Keyspace, 0}.keys().End) // every write changes rows of bucket 0
	b.mu.Lock()
	defer b.mu.Unlock()
	var recent [][]byte
	for _, key := range append(keys, b.byKeyspace[job.Keyspace]...) {
		if len(recent) <= 2*maxRanges && !slices.ContainsFunc(recent, func(known []byte) bool { return bytes.Equal(known, key) }) {
			recent = append(recent, key)
		}
	}
	if b.byKeyspace == nil {
		b.byKeyspace = make(map[sharding.Shard][][]byte)
	}
	b.byKeyspace[job.Keyspace] = recent
}

// first returns the first boundary between two keys of a keyspace, or else end.
func (b *boundaries) first(start, end []byte) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, key := range b.byKeyspace[sharding.Shard(binary.BigEndian.Uint32(start))] {
		if bytes.Compare(start, key) < 0 && bytes.Compare(key, end) < 0 {
			end = key
		}
	}
	return end
}

// tableEnd returns where a new table must end. That is at the latest where the rows or indexes of its shard end. Otherwise
// compacting one shard rewrites parts of its neighbours, which doubles the bytes written, and a corrupt table damages them all.
func (c *Compactor) tableEnd(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	if len(start) < keyspaceBytes {
		return pebble.SpanPolicy{}, nil, nil
	}
	return pebble.SpanPolicy{}, c.boundaries.first(start, layout.Successor(c.cfg.TablePrefix(start))), nil
}

package compaction

import (
	"bytes"
	"maps"
	"math"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// A deletion only writes a tombstone. The rows keep their space until a compaction joins the two, which
// ordinary writes may not cause for a long time. So a store notes how much it has deleted and where.
// The notes are estimates, and only in memory.

const (
	// AllBuckets stands for garbage that may be anywhere in a keyspace.
	AllBuckets = math.MaxUint64
	// maxNotes limits the buckets with a note. Deletions in others count for AllBuckets.
	maxNotes = 4096
)

// Garbage has the notes about deleted rows.
type Garbage struct {
	mu    sync.Mutex // guards notes; no other lock is taken inside it
	notes notes
}

// notes has the deleted bytes of buckets.
type notes map[place]int64

type place struct {
	keyspace sharding.Shard
	bucket   uint64
}

func (p place) keys() pebble.KeyRange {
	if p.bucket == AllBuckets {
		return pebble.KeyRange{Start: layout.AppendPrefix(nil, p.keyspace, 0), End: layout.AppendPrefix(nil, p.keyspace, AllBuckets)}
	}
	return pebble.KeyRange{Start: layout.AppendPrefix(nil, p.keyspace, p.bucket), End: layout.AppendPrefix(nil, p.keyspace, p.bucket+1)}
}

// Add notes that bytes of a bucket have been deleted; negative bytes have been freed.
func (g *Garbage) Add(keyspace sharding.Shard, bucket uint64, bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.notes == nil {
		g.notes = make(notes)
	}
	at := place{keyspace, bucket}
	if _, noted := g.notes[at]; !noted && len(g.notes) >= maxNotes {
		at.bucket = AllBuckets
	}
	g.notes[at] += bytes
	if g.notes[at] <= 0 {
		delete(g.notes, at)
	}
}

func (g *Garbage) snapshot() notes {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.notes)
}

// subtract removes the garbage that a compaction has freed: what was noted in its range before it began.
func (g *Garbage) subtract(before notes, keyspace sharding.Shard, r pebble.KeyRange) {
	for at, deleted := range before {
		if at.keyspace == keyspace && at.within(r) {
			g.Add(at.keyspace, at.bucket, -deleted)
		}
	}
}

func (p place) within(r pebble.KeyRange) bool {
	keys := p.keys()
	return bytes.Compare(r.Start, keys.Start) <= 0 && bytes.Compare(keys.End, r.End) <= 0
}

package fsm

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
)

// A deletion needs a tombstone only if Pebble has the row. A pair with a short life often leaves the write buffer as two
// deletions, its own and its expiry's, which Pebble would flush and compact in vain.
// Replicas move their rows at different times, so a tombstone may be left out only if that certainly changes nothing.

// tombstones decides which deletions of one move reach Pebble. Its user holds pebbleMu.
type tombstones struct {
	d        *Data
	expiries *pebble.Iterator // the stored expiry rows that are due; nil until one is needed
	end      []byte           // where they end
	spared   int              // the size of the expiry rows that needed no tombstone
}

// needed reports whether Pebble may have the row that a deletion names. It gets the rows in order.
func (t *tombstones) needed(r rowtable.Row) bool {
	key := r.Key()
	switch {
	case layout.BucketOf(key) != 0:
		// A drop is published before the buffer is emptied for it, and may end the filter at once. A split empties it first.
		return t.d.memory.MayBeStored(key) || t.d.state.IsDropped(layout.BucketOf(key))
	case !layout.IsExpiry(key) || !r.WasSet(): // other expiry rows are nearly always stored, and possibly not in memory
		return true
	case t.storesExpiry(key):
		return true
	default:
		t.spared += len(key) + layout.ExpiryBytes
		return false
	}
}

// storesExpiry looks an expiry row up. If it cannot tell, it returns true; Pebble reports damage itself.
func (t *tombstones) storesExpiry(key []byte) bool {
	if t.end == nil {
		t.end = layout.NumberedKey(keyspaceBucketOf(key).keyspace, layout.TagExpiry, t.d.Time()+1)
		t.expiries, _ = t.d.store.db.NewIter(&pebble.IterOptions{UpperBound: t.end})
	}
	if t.expiries == nil || bytes.Compare(key, t.end) >= 0 {
		return true
	}
	if t.expiries.SeekGE(key) {
		return bytes.Equal(t.expiries.Key(), key)
	}
	if t.expiries.Error() != nil {
		t.closeIterator()
		return true
	}
	return false
}

func (t *tombstones) closeIterator() {
	if t.expiries != nil {
		_ = t.expiries.Close()
		t.expiries = nil
	}
}

// close ends the move. Apply has counted some deleted expiry rows as garbage, so it takes the spared ones back.
func (t *tombstones) close() {
	t.closeIterator()
	if spared := min(int64(t.spared), t.d.buffer.deletedExpiryBytes.Swap(0)); spared > 0 {
		t.d.store.compactions.Garbage.Add(t.d.keyspace(), 0, -spared)
	}
}

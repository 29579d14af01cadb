package fsm

import (
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
)

// A pair's version shows since when it has existed. A missing key has none, so a replica remembers when
// it last removed a pair with a similar hash. With both, a reader can prove that a key did not change while
// it read others. That proof is unavailable during a split, and for a key that has expired but is not swept yet.

// removalCells is how many sets of keys a replica tells apart. With 10,000 removals a second in a
// shard, 1 % of its missing keys seem to have changed in the last 2 ms.
const removalCells = 2048

// removals has, for each set of keys, an index after which none of them has been removed. The apply
// goroutine raises it before readers can see the removal.
type removals [removalCells]atomic.Uint64

// restart forgets everything that happened up to an index.
func (r *removals) restart(index uint64) {
	for i := range r {
		r[i].Store(index)
	}
}

// note records the removals in a batch that ends with an index.
func (r *removals) note(rows []rowtable.Write, index uint64) {
	for i := range rows {
		if key := rows[i].Key; layout.IsPairDeletion(key, rows[i].Value) {
			r[layout.HashOf(key)%removalCells].Store(index)
		}
	}
}

// goneSince returns Pair.Gone for the hash of a key that a reader has just found missing.
func (d *Data) goneSince(hash uint64) uint64 {
	if d.replacing.Load() { // first: load restarts the removals before it clears this
		return 0
	}
	return max(d.removals[hash%removalCells].Load(), 1)
}

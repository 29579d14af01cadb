package apply

import (
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/kv"
)

// drop removes a bucket's pairs and remembers its id. It publishes the id to readers before it
// commits the batch: a reader opens its iterator first and checks the id afterwards, so it never
// mistakes the dropped bucket for an empty one.
func (st *State) drop(b *Batch, e *Entry) (Result, error) {
	body := e.body()
	bucket := body.U64()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if bucket == 0 {
		return Result{Err: fmt.Errorf("%w: a drop of bucket 0, want 1 or more", kv.ErrInvalid)}, nil
	}
	ids := *st.droppedIDs.Load()
	at, found := slices.BinarySearch(ids, bucket)
	if found {
		return Result{}, nil
	}
	ids = slices.Insert(slices.Clip(ids), at, bucket) // into a new array
	st.droppedIDs.Store(&ids)
	start, end := st.area.Load().Pairs(bucket)
	if err := errors.Join(b.DropPairs(bucket, start, end), st.forgetOrder(b, bucket), st.forgetFence(b, bucket)); err != nil {
		return Result{}, err
	}
	return Result{}, b.set(layout.NumberedKey(st.shard, layout.TagDropped, bucket), nil)
}

// Exists returns kv.ErrNoSuchStore if a bucket was dropped, or is bucket 0, which has the machine's
// own rows.
func (st *State) Exists(bucket uint64) error {
	if st.IsDropped(bucket) || bucket == 0 {
		return NoBucket(st.shard, bucket)
	}
	return nil
}

// IsDropped reports whether the shard has dropped a bucket.
func (st *State) IsDropped(bucket uint64) bool {
	_, dropped := slices.BinarySearch(*st.droppedIDs.Load(), bucket)
	return dropped
}

// Dropped returns the ids of the dropped buckets, sorted. The caller must not change them.
func (st *State) Dropped() []uint64 { return *st.droppedIDs.Load() }

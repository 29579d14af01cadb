package apply

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// When a bucket gets another name, each data shard receives a fence through its own log, and from then on refuses
// the bucket's earlier handles (package bucketid). Writes and watches carry a handle. Reads and listings take an ID,
// because the store also reads for itself, so whoever serves a client calls CheckHandle.

// Fences has the fences of renamed buckets, by ID. Once published, it is replaced and never edited.
type Fences map[uint64]layout.Fence

func fenceKey(shard sharding.Shard, bucket uint64) []byte {
	return layout.NumberedKey(shard, layout.TagFence, bucket)
}

func putFence(b *Batch, shard sharding.Shard, f layout.Fence) error {
	return b.set(fenceKey(shard, bucketid.Of(f.Handle)), f.Append(nil))
}

func loadFences(scan layout.Scan, shard sharding.Shard) (Fences, error) {
	rows, err := layout.Load(scan, shard, "fences", layout.NumberedKey(shard, layout.TagFence), func(_, row []byte) (layout.Fence, error) {
		d := codec.NewDecoder(row)
		return layout.DecodeFence(d), d.Finish()
	})
	all := make(Fences, len(rows))
	for _, f := range rows {
		all[bucketid.Of(f.Handle)] = f
	}
	return all, err
}

// of returns the fence that applies to a handle.
func (all Fences) of(handle uint64) layout.Fence {
	if f, renamed := all[bucketid.Of(handle)]; renamed {
		return f
	}
	return layout.Fence{Handle: bucketid.Handle(handle, bucketid.FirstGeneration), AllowPlain: true}
}

// isAhead reports whether a handle is newer than its fence.
func (all Fences) isAhead(handle uint64) bool {
	return bucketid.Generation(handle) > bucketid.Generation(all.of(handle).Handle)
}

// IsReplaced reports whether other contents have taken a bucket's name.
func (all Fences) IsReplaced(bucket uint64) bool { return all[bucket].Replaced }

// check returns kv.ErrNoSuchStore unless a handle is accepted.
func (all Fences) check(handle uint64) error {
	if f := all.of(handle); handle == f.Handle || f.AllowPlain && bucketid.Generation(handle) == 0 {
		return nil
	}
	return fmt.Errorf("%w: bucket %d was replaced or renamed; open it again", kv.ErrNoSuchStore, bucketid.Of(handle))
}

// CheckHandle checks the handle of a read against the published fences; see fsm.Data.CheckHandle.
func (st *State) CheckHandle(handle uint64) error {
	all := *st.fences.Load()
	refusal := all.check(handle)
	if refusal != nil && all.isAhead(handle) && !st.IsDropped(bucketid.Of(handle)) {
		return fmt.Errorf("%w: this replica of shard %d does not have the bucket's new contents yet", kv.ErrUnavailable, st.shard)
	}
	return refusal
}

// Fences returns the published fences. The caller must not change them.
func (st *State) Fences() Fences { return *st.fences.Load() }

// SetFences overwrites the fences of some buckets, without a log entry. Unlike one, it can also lower a generation.
func (st *State) SetFences(b *Batch, byID Fences) (err error) {
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		err = errors.Join(err, putFence(b, st.shard, byID[id]))
	}
	maps.Copy(st.editFences(), byID)
	return err
}

// AppendFence appends a fence command; see fsm.AppendFence.
//
//	fence  see layout.Fence.Append
func AppendFence(dst []byte, f layout.Fence) []byte {
	return f.Append(codec.AppendHeader(dst, codec.KindFence))
}

func (st *State) fence(b *Batch, e *Entry) (Result, error) {
	body := e.body()
	f := layout.DecodeFence(body)
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	id := bucketid.Of(f.Handle)
	if id == 0 || st.IsDropped(id) || !st.nextFences.isAhead(f.Handle) {
		return Result{}, nil
	}
	st.editFences()[id] = f
	return Result{}, putFence(b, st.shard, f)
}

// forgetFence removes the fence of a dropped bucket.
func (st *State) forgetFence(b *Batch, bucket uint64) error {
	if _, renamed := (*st.nextFences)[bucket]; !renamed {
		return nil
	}
	delete(st.editFences(), bucket)
	return b.delete(fenceKey(st.shard, bucket))
}

// childFences copies the fences to a new shard.
func (st *State) childFences(b *Batch, child sharding.Shard) error {
	all := *st.nextFences
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if err := putFence(b, child, all[id]); err != nil {
			return err
		}
	}
	return nil
}

// editFences returns nextFences for editing. It copies the published fences once for each batch.
func (st *State) editFences() Fences {
	if st.nextFences == st.fences.Load() {
		st.nextFences = new(maps.Clone(*st.nextFences))
	}
	return *st.nextFences
}

package fsm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// When a bucket gets another name, each data shard receives a fence through its own log, and from then on refuses
// the bucket's earlier handles (package bucketid). Writes and watches carry a handle. Reads and listings take an ID,
// because the store also reads for itself, so whoever serves a client calls CheckHandle.

// fences has the fences of renamed buckets, by ID. Once published, it is replaced and never edited.
type fences map[uint64]catalogue.Fence

func fenceKey(shard sharding.Shard, bucket uint64) []byte {
	return layout.NumberedKey(shard, layout.TagFence, bucket)
}

func putFence(b *rowBatch, shard sharding.Shard, f catalogue.Fence) error {
	return b.Set(fenceKey(shard, bucketid.Of(f.Handle)), f.Append(nil), nil)
}

func loadFences(from pebble.Reader, shard sharding.Shard) (fences, error) {
	rows, err := pebblerow.Load(from, shard, "fences", layout.NumberedKey(shard, layout.TagFence), func(_, row []byte) (catalogue.Fence, error) {
		d := kv.NewDecoder(row)
		return catalogue.DecodeFence(d), d.Finish()
	})
	all := make(fences, len(rows))
	for _, f := range rows {
		all[bucketid.Of(f.Handle)] = f
	}
	return all, err
}

// of returns the fence that applies to a handle.
func (all fences) of(handle uint64) catalogue.Fence {
	if f, renamed := all[bucketid.Of(handle)]; renamed {
		return f
	}
	return catalogue.Fence{Handle: bucketid.Handle(handle, bucketid.FirstGeneration), AllowPlain: true}
}

// isAhead reports whether a handle is newer than its fence.
func (all fences) isAhead(handle uint64) bool {
	return bucketid.Generation(handle) > bucketid.Generation(all.of(handle).Handle)
}

// isReplaced reports whether other contents have taken a bucket's name.
func (all fences) isReplaced(bucket uint64) bool { return all[bucket].Replaced }

// check returns kv.ErrNoSuchStore unless a handle is accepted.
func (all fences) check(handle uint64) error {
	if f := all.of(handle); handle == f.Handle || f.AllowPlain && bucketid.Generation(handle) == 0 {
		return nil
	}
	return fmt.Errorf("%w: bucket %d was replaced or renamed; open it again", kv.ErrNoSuchStore, bucketid.Of(handle))
}

// CheckHandle returns kv.ErrNoSuchStore if a bucket no longer has the name for which a handle was issued. It returns
// kv.ErrUnavailable if the replica has not applied that name yet, and so may lack some of the bucket's pairs.
func (d *Data) CheckHandle(handle uint64) error {
	all := *d.fences.Load()
	refusal := all.check(handle)
	if refusal != nil && all.isAhead(handle) && !d.isDropped(bucketid.Of(handle)) {
		return fmt.Errorf("%w: this replica of shard %d does not have the bucket's new contents yet", kv.ErrUnavailable, d.shard)
	}
	return refusal
}

// AppendFence appends the command that passes a fence to a data shard. It changes nothing if the shard has that
// generation or a later one, or has dropped the bucket.
//
//	fence  see catalogue.Fence.Append
func AppendFence(dst []byte, f catalogue.Fence) []byte {
	return f.Append(kv.AppendHeader(dst, kv.KindFence))
}

func (d *Data) fence(b *rowBatch, e *Entry) (Result, error) {
	body := e.body()
	f := catalogue.DecodeFence(body)
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	id := bucketid.Of(f.Handle)
	if id == 0 || d.isDropped(id) || !d.nextFences.isAhead(f.Handle) {
		return Result{}, nil
	}
	d.editFences()[id] = f
	return Result{}, putFence(b, d.shard, f)
}

// forgetFence removes the fence of a dropped bucket.
func (d *Data) forgetFence(b *rowBatch, bucket uint64) error {
	if _, renamed := (*d.nextFences)[bucket]; !renamed {
		return nil
	}
	delete(d.editFences(), bucket)
	return b.Delete(fenceKey(d.shard, bucket), nil)
}

// childFences copies the fences to a new shard.
func (d *Data) childFences(b *rowBatch, child sharding.Shard) error {
	all := *d.nextFences
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if err := putFence(b, child, all[id]); err != nil {
			return err
		}
	}
	return nil
}

// editFences returns nextFences for editing. It copies the published fences once for each batch.
func (d *Data) editFences() fences {
	if d.nextFences == d.fences.Load() {
		d.nextFences = new(maps.Clone(*d.nextFences))
	}
	return *d.nextFences
}

// publishFences shows the fences of the committed batches to readers and watchers. It also makes the value cache
// give up replaced contents, and fetch those that have returned to service.
func (d *Data) publishFences() {
	before := d.fences.Load()
	if before == d.nextFences {
		return
	}
	d.fences.Store(d.nextFences)
	d.WakeWatchers()
	for id := range *d.nextFences {
		switch was, is := before.isReplaced(id), d.nextFences.isReplaced(id); {
		case is && !was:
			d.schedulePurge()
		case was && !is:
			d.cold.Store(true)
			d.store.due.cache.Raise()
		}
	}
}

package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/sharding"
)

// A step of building examines this many pairs, or bytes of them: a few milliseconds of work, during which the
// shard's buffer cannot move to Pebble.
const (
	indexStepRows  = 2048
	indexStepBytes = 2 << 20
)

// IndexesDue receives a value when BuildIndexes may have something to do.
func (s *Store) IndexesDue() <-chan struct{} { return s.indexesDue }

// reviewIndexes makes BuildIndexes compare the shard's indexes with its ordered buckets and slots.
func (d *Data) reviewIndexes() {
	d.unreviewed.Store(true)
	d.store.indexesDue.Raise()
}

// BuildIndexes takes one short step towards a complete index for each ordered bucket of the open machines, and
// no other indexes. It returns false if there was nothing to do. The caller sets the pace; after a restart,
// building continues where it was. Only one goroutine may call it. A failure stops the store.
func (s *Store) BuildIndexes() (worked bool, err error) {
	if err := s.acquire(); err != nil {
		return false, err
	}
	defer s.release()
	if s.cfg.ReadOnly {
		return false, nil
	}
	for _, d := range s.machinesOfData() { // in random order, so all shards advance
		if !d.unreviewed.Swap(false) {
			continue
		}
		if worked, err = d.buildStep(); err != nil {
			err = fmt.Errorf("indexing shard %d: %w", d.shard, err)
			s.fatal(err)
			return false, err
		}
		if worked {
			d.unreviewed.Store(true)
			return true, nil
		}
	}
	return false, nil
}

// buildStep removes, begins or continues one index.
func (d *Data) buildStep() (worked bool, err error) {
	d.buffer.turn.Lock()
	defer d.buffer.turn.Unlock()
	if d.replacing.Load() || d.dropped.Load() {
		return false, nil // load asks for another review
	}
	all, a := *d.orders.Load(), d.area.Load()
	for bucket, ix := range d.indexes {
		if !all.of(bucket).Ordered || ix.slots != a.owned {
			return true, d.removeIndex(bucket)
		}
	}
	for _, o := range all { // first, because a new bucket must not wait for a large one
		if o.Ordered && d.indexes[o.Bucket] == nil {
			return true, d.beginIndex(o.Bucket, a)
		}
	}
	for bucket, ix := range d.indexes {
		if !ix.complete {
			return true, d.extendIndex(bucket, ix, a)
		}
	}
	return false, nil
}

func (d *Data) removeIndex(bucket uint64) error {
	delete(d.indexes, bucket)
	d.complete.Delete(bucket)
	b, rows := d.store.db.NewBatch(), span(indexPrefix(d.shard, bucket))
	return errors.Join(b.Delete(markKey(d.shard, bucket), nil), b.DeleteRange(rows.LowerBound, rows.UpperBound, nil), d.store.commitTo(b))
}

// beginIndex begins an index from nothing.
func (d *Data) beginIndex(bucket uint64, a *area) error {
	if err := d.drainInTurn(); err != nil { // a mark must not reach the disk before the shard's record
		return err
	}
	if err := d.removeIndex(bucket); err != nil { // rows without a mark may be outdated
		return err
	}
	ix := newIndex(d.shard, bucket, indexMark{slots: a.owned, next: sharding.FirstHash(a.owned.First)})
	d.indexes[bucket] = ix
	return d.extendIndex(bucket, ix, a)
}

// extendIndex adds the next pairs in Pebble to an index. Buffered pairs get their rows when they move.
func (d *Data) extendIndex(bucket uint64, ix *index, a *area) (err error) {
	start, end := a.pairs(bucket)
	it, err := d.store.db.NewIter(&pebble.IterOptions{LowerBound: binary.BigEndian.AppendUint64(start[:bucketBytes], ix.next), UpperBound: end})
	if err != nil {
		return err
	}
	var rows indexRows
	read := 0
	for it.First(); it.Valid(); it.Next() {
		hash, key, err := splitPairKey(it.Key())
		if err != nil {
			return errors.Join(err, it.Close())
		}
		full := hash != ix.next && (len(rows.rows) >= d.store.cfg.indexStepRows || read >= indexStepBytes) // never between equal hashes
		if ix.next = hash; full {
			break
		}
		read += len(key) + len(it.Value())
		rows.add(ix, key, it.Value())
	}
	ix.complete = !it.Valid()
	b := d.store.db.NewBatch()
	// Close also returns the iterator's own error.
	if err := errors.Join(it.Close(), rows.writeTo(b), b.Set(markKey(d.shard, bucket), ix.append(nil), nil)); err != nil {
		return err
	}
	if err := d.store.commitTo(b); err != nil {
		return err
	}
	if ix.complete {
		d.complete.Store(bucket, ix.indexMark)
	}
	return b.Close()
}

// Indexed reports whether this store has the complete index of a bucket for the shard.
func (d *Data) Indexed(bucket uint64) bool {
	m, ok := d.complete.Load(bucket)
	return ok && m.(indexMark).covers(d.area.Load())
}

// incompleteIndexes returns the number of indexes that BuildIndexes has yet to complete.
func (s *Store) incompleteIndexes() (n uint64) {
	for _, d := range s.machinesOfData() {
		for _, o := range *d.orders.Load() {
			if o.Ordered && !d.Indexed(o.Bucket) {
				n++
			}
		}
	}
	return n
}

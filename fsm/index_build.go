package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/sharding"
)

// A step of building examines this many pairs, or bytes of them: a few milliseconds of work, during which the
// shard's buffer cannot move to Pebble.
const (
	indexStepRows  = 2048
	indexStepBytes = 2 << 20
	// indexCost is how many pairs it counts as to begin or remove an index.
	indexCost = 32
)

// IndexesDue receives a value when BuildIndexes may have something to do.
func (s *Store) IndexesDue() <-chan struct{} { return s.due.indexes }

// reviewIndexes makes BuildIndexes compare the shard's indexes with its ordered buckets and slots.
func (d *Data) reviewIndexes() {
	d.unreviewed.Store(true)
	d.store.due.indexes.Raise()
}

// BuildIndexes takes one short step towards a complete index for each ordered bucket of the open machines, and
// no other indexes. It returns false if there was nothing to do. The caller sets the pace; after a restart,
// building continues where it was. Only one goroutine may call it. A failure stops the store.
//
// With onlyRemove, which is for a full disk, it leaves the building to later calls. IndexesDue does not remind
// the caller of that.
func (s *Store) BuildIndexes(onlyRemove bool) (worked bool, err error) {
	if err := s.acquire(); err != nil {
		return false, err
	}
	defer s.release()
	if s.cfg.ReadOnly {
		return false, nil
	}
	for _, d := range s.intactData() { // in random order, so all shards advance
		if !d.unreviewed.Swap(false) {
			continue
		}
		if worked, err = d.buildStep(onlyRemove); IsDamage(err) {
			_ = d.stop(err) // its replica reports it
		} else if err != nil {
			err = fmt.Errorf("indexing shard %d: %w", d.shard, err)
			s.fatal(err)
			return false, err
		}
		if worked || onlyRemove {
			d.unreviewed.Store(true)
		}
		if worked {
			return true, nil
		}
	}
	return false, nil
}

// indexWork is what BuildIndexes has left to do for a shard. It saves a step from examining every index.
type indexWork struct {
	orders *apply.Orders  // the decisions that the last step saw; nil before the first step
	slots  sharding.Range // the slots that it saw

	unchecked  []uint64 // buckets whose index may have to be removed or begun
	postponed  []uint64 // buckets that were checked while no index could be begun
	incomplete []uint64 // buckets whose index may have to be continued
}

// findIndexWork adds the buckets that have changed since the last step. The caller holds pebbleMu.
func (d *Data) findIndexWork(all *apply.Orders, slots sharding.Range) {
	w := &d.indexWork
	switch {
	case w.orders == nil || w.slots != slots:
		*w = indexWork{unchecked: all.AppendChanged(slices.Collect(maps.Keys(d.indexes)), nil)}
	case w.orders != all:
		w.unchecked = all.AppendChanged(w.unchecked, *w.orders)
	default:
		return
	}
	slices.Sort(w.unchecked)
	w.orders = all
	w.slots = slots
	w.unchecked = slices.Compact(w.unchecked)
}

// buildStep removes and begins as many indexes as fit into a step, or else continues one.
func (d *Data) buildStep(onlyRemove bool) (worked bool, err error) {
	if err := d.awaitRows(d.store.done); err != nil {
		return false, err
	}
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	if d.replacing.Load() || d.dropped.Load() {
		return false, nil // load asks for another review
	}
	all := d.state.Orders()
	a := d.state.Area()
	w := &d.indexWork
	cost := 0
	d.findIndexWork(all, a.Owned)
	if !onlyRemove {
		w.unchecked, w.postponed = append(w.unchecked, w.postponed...), nil
	}
	for len(w.unchecked) > 0 && cost < d.store.cfg.indexStepRows { // first, because a new bucket must not wait for a large one
		bucket := w.unchecked[0]
		spent, err := d.checkIndex(bucket, all.Of(bucket).Ordered, onlyRemove, a)
		if err != nil {
			return true, err
		}
		w.unchecked, cost = w.unchecked[1:], cost+spent
		if ix := d.indexes[bucket]; ix != nil && !ix.complete {
			w.incomplete = append(w.incomplete, bucket)
		} else if ix == nil && all.Of(bucket).Ordered {
			w.postponed = append(w.postponed, bucket)
		}
	}
	for len(w.incomplete) > 0 && cost == 0 && !onlyRemove {
		bucket := w.incomplete[0]
		w.incomplete = w.incomplete[1:]
		if ix := d.indexes[bucket]; ix != nil && !ix.complete {
			w.incomplete = append(w.incomplete, bucket) // to the end, so that all indexes advance
			_, err = d.extendIndex(bucket, ix, a)
			return true, err
		}
	}
	return cost > 0, nil
}

// checkIndex removes a bucket's index if it is unwanted or has the wrong slots, and begins one that is missing. It
// returns the cost in pairs.
func (d *Data) checkIndex(bucket uint64, ordered, onlyRemove bool, a *layout.Area) (cost int, err error) {
	if ix := d.indexes[bucket]; ix != nil && (!ordered || ix.slots != a.Owned) {
		cost, err = indexCost, d.removeIndex(bucket)
	}
	if err != nil || !ordered || onlyRemove || d.indexes[bucket] != nil {
		return cost, err
	}
	rows, err := d.beginIndex(bucket, a)
	return cost + indexCost + rows, err
}

func (d *Data) removeIndex(bucket uint64) error {
	delete(d.indexes, bucket)
	d.complete.Delete(bucket)
	b := d.store.db.NewBatch()
	return errors.Join(b.Delete(markKey(d.shard, bucket), nil), d.store.garbage.deleteRows(b, pebblerow.Span(indexPrefix(d.shard, bucket))), d.store.commitTo(b))
}

// beginIndex begins an index from nothing, and returns how many pairs it added.
func (d *Data) beginIndex(bucket uint64, a *layout.Area) (added int, err error) {
	if err := d.drainLocked(); err != nil { // a mark must not reach the disk before the shard's record
		return 0, err
	}
	if err := d.removeIndex(bucket); err != nil { // rows without a mark may be outdated
		return 0, err
	}
	ix := newIndex(d.shard, bucket, indexMark{slots: a.Owned, next: sharding.FirstHash(a.Owned.First)})
	d.indexes[bucket] = ix
	return d.extendIndex(bucket, ix, a)
}

// extendIndex adds the next pairs in Pebble to an index, and returns their number. Buffered pairs get their
// rows when they move.
func (d *Data) extendIndex(bucket uint64, ix *index, a *layout.Area) (added int, err error) {
	start, end := a.Pairs(bucket)
	it, _, err := d.iterate(&pebble.IterOptions{LowerBound: binary.BigEndian.AppendUint64(start[:layout.BucketBytes], ix.next), UpperBound: end})
	if err != nil {
		return 0, err
	}
	var rows indexRows
	read := 0
	for it.First(); it.Valid(); it.Next() {
		hash, key, err := splitPairKey(it.Key())
		if err != nil {
			return 0, errors.Join(err, it.Close())
		}
		full := hash != ix.next && (len(rows.rows) >= d.store.cfg.indexStepRows || read >= indexStepBytes) // never between equal hashes
		ix.next = hash
		if full {
			break
		}
		read += len(key) + len(it.Value())
		rows.add(ix, key, it.Value())
	}
	ix.complete, added = !it.Valid(), len(rows.rows)
	b := d.store.db.NewBatch()
	// Close also returns the iterator's own error.
	if err := errors.Join(it.Close(), rows.writeTo(b), b.Set(markKey(d.shard, bucket), ix.append(nil), nil)); err != nil {
		return 0, err
	}
	if err := d.store.commitTo(b); err != nil {
		return 0, err
	}
	if ix.complete {
		d.complete.Store(bucket, ix.indexMark)
	}
	return added, b.Close()
}

// Indexed reports whether this store has the complete index of a bucket for the shard.
func (d *Data) Indexed(bucket uint64) bool {
	m, ok := d.complete.Load(bucket)
	return ok && m.(indexMark).covers(d.state.Area())
}

// incompleteIndexes returns the number of indexes that BuildIndexes has yet to complete.
func (s *Store) incompleteIndexes() (n uint64) {
	for _, d := range s.machinesOfData() {
		for _, o := range *d.state.Orders() {
			if o.Ordered && !d.Indexed(o.Bucket) {
				n++
			}
		}
	}
	return n
}

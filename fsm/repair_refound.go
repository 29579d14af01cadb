package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/sharding"
)

// These functions are for a new cluster that continues with the shards of a lost one (package
// recovery). Nothing else may use the machines meanwhile.

// Buckets returns the ids of the buckets that have pairs in the shard, and of those that it has
// dropped. Both are sorted. It costs a seek for each bucket with pairs.
func (d *Data) Buckets() (filled, dropped []uint64, err error) {
	if err := d.store.acquire(); err != nil {
		return nil, nil, err
	}
	defer d.store.release()
	r, err := d.scan()
	if err != nil {
		return nil, nil, err
	}
	for r.seekPair(firstPlace); r.valid(); {
		id := binary.BigEndian.Uint64(r.key())
		filled = append(filled, id)
		r.seekPair(string(binary.BigEndian.AppendUint64(nil, id+1)))
	}
	if err := r.close(); err != nil { // includes the scan's own error
		return nil, nil, fmt.Errorf("fsm: the buckets of shard %d: %w", d.shard, err)
	}
	return filled, slices.Clone(d.state.Dropped()), nil
}

// Fences returns the fences of renamed buckets, by ID. Do not modify the map.
func (d *Data) Fences() map[uint64]catalogue.Fence { return d.state.Fences() }

// SetFences overwrites the fences of some buckets. Unlike a log entry, it can also lower a generation.
func (d *Data) SetFences(byID map[uint64]catalogue.Fence) error {
	if len(byID) == 0 {
		return nil
	}
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	b, err := d.newBatch(nil)
	if err != nil {
		return err
	}
	if err := errors.Join(d.state.SetFences(&b.commands, byID), d.commit(d, b)); err != nil {
		return d.broken(err)
	}
	d.publish()
	return nil
}

// Refound gives the catalogue the first map of a new cluster; see catalogue.State.Refound.
func (c *Catalogue) Refound(m *sharding.Map, lastBucket uint64, found map[uint64]string) error {
	return c.edit(func(b *pebble.Batch) error { return c.next.Refound(b, m, lastBucket, found) })
}

// Rebind changes names and bindings without a log entry; see catalogue.State.Rebind.
func (c *Catalogue) Rebind(renames []catalogue.Rename) error {
	return c.edit(func(b *pebble.Batch) error { return c.next.Rebind(b, renames) })
}

func (c *Catalogue) edit(change func(*pebble.Batch) error) error {
	if err := c.store.acquire(); err != nil {
		return err
	}
	defer c.store.release()
	b := c.indexedBatch()
	if err := change(b.Batch); err != nil {
		return c.broken(err)
	}
	if err := c.commit(c, b); err != nil {
		return c.broken(err)
	}
	c.publish()
	c.publishPosition()
	return nil
}

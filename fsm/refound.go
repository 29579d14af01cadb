package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"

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
	return filled, slices.Clone(*d.droppedIDs.Load()), nil
}

// Refound gives the catalogue the first map of a new cluster; see catalogue.State.Refound.
func (c *Catalogue) Refound(m *sharding.Map, lastBucket uint64, found map[uint64]string) error {
	if err := c.store.acquire(); err != nil {
		return err
	}
	defer c.store.release()
	b := &rowBatch{Batch: c.store.db.NewIndexedBatch()}
	if err := c.next.Refound(b.Batch, m, lastBucket, found); err != nil {
		return c.broken(err)
	}
	if err := c.commit(c, b); err != nil {
		return c.broken(err)
	}
	c.publish()
	c.publishPosition()
	return nil
}

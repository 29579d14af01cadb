package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/redisname"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Which new buckets get one slot, and which slot. Every interface creates buckets here, so a Redis database has one slot
// however it comes into being, unless its creator asks to spread it.

const (
	// maxPlacedBuckets is the number of buckets above which a new one gets a random slot. So many even out by
	// themselves, and a choice would read them all.
	maxPlacedBuckets = 1000
	// triesPerShard is how many numbers are tried for each shard. A shard of average width is missed once in 3,000 times.
	triesPerShard = 8
	// assumedBytes is the least size that a bucket counts with, because a new one has not been filled yet.
	assumedBytes = 64 << 20
)

// oneSlotByDefault reports whether a new bucket gets one slot because of its name. This node's own setting counts
// at once, because a new cluster serves before its nodes have reported theirs. The catalogue must be confirmed.
func (c *Controller) oneSlotByDefault(name string) bool {
	return redisname.Database(name) >= 0 || slices.Contains(c.cfg.RedisBuckets, name) || c.cfg.Catalogue.RedisBuckets().Has(name)
}

// checkNewDatabase refuses a switch that would make a spread Redis database without anybody's choice. Contents
// that have had another name may be returning to it, which must stay possible.
func (c *Controller) checkNewDatabase(q catalogue.SwitchRequest) error {
	chosen := q.Source&sharding.SlotChoice != 0
	if q.Target != 0 || chosen || bucketid.Generation(q.Source) > bucketid.FirstGeneration || !c.oneSlotByDefault(q.To) {
		return nil
	}
	return fmt.Errorf("%w: %q would be a new Redis database, so %q must have one slot, or be spread explicitly: "+
		"run 'manykv bucket set %[3]s --one-slot' first", kv.ErrInvalid, q.To, q.From)
}

// ServeRedisBuckets records the names that a node has in its setting redis_databases:
//
//	request: version u8 · names
func (c *Controller) ServeRedisBuckets(ctx context.Context, from sharding.NodeID, request []byte) error {
	d := peer.NewDecoder(request)
	names := d.Keys()
	if err := d.Finish(); err != nil {
		return err
	}
	if _, err := c.confirmedMap(ctx); err != nil || slices.Equal(c.cfg.Catalogue.RedisBuckets()[from], names) {
		return err // the usual case: no log entry
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Peers.Patience(decideTimeout))
	defer cancel()
	_, err := c.decide(ctx, catalogue.AppendRedisBuckets(nil, from, names))
	return err
}

// placeOneSlot returns the number for a new bucket with one slot, which is first or slightly greater. The number
// determines the slot, and neither a split nor a move can later separate buckets by their sizes.
func (c *Controller) placeOneSlot(first uint64) (uint64, error) {
	m := c.cfg.Catalogue.Map()
	if m == nil || c.cfg.Catalogue.BucketCount() > maxPlacedBuckets {
		return first, nil
	}
	ids, err := c.cfg.Catalogue.BucketIDs()
	var sizes map[uint64]fsm.BucketSize
	if last := c.measured.Load(); last != nil {
		sizes = last.byID
	}
	return leastLoaded(m, first, ids, sizes, c.cfg.Disks.Exhausted), err
}

// leastLoaded returns the number whose slot is on the nodes, and then in the shard, with the least data in
// buckets with one slot. It avoids nodes with exhausted disks.
func leastLoaded(m *sharding.Map, first uint64, ids map[string]uint64, sizes map[uint64]fsm.BucketSize, exhausted func(sharding.NodeID) bool) uint64 {
	groupOf := func(id uint64) *sharding.Group { return m.GroupOf(sharding.SlotOf(sharding.HashString(id, ""))) }
	inShard, onNode := make(map[sharding.Shard]int64), make(map[sharding.NodeID]int64)
	for _, id := range ids {
		if id&sharding.OneSlot == 0 {
			continue
		}
		g, bytes := groupOf(id), max(sizes[id].Bytes, assumedBytes)
		inShard[g.Shard] += bytes
		for _, node := range g.Replicas {
			onNode[node] += bytes
		}
	}
	type candidate struct {
		number           uint64
		exhausted        int
		onNodes, inShard int64
	}
	candidates := make([]candidate, triesPerShard*len(m.Groups))
	for i := range candidates {
		c := &candidates[i]
		c.number = first + uint64(i)
		g := groupOf(c.number | sharding.HashTags | sharding.OneSlot)
		c.inShard = inShard[g.Shard]
		for _, node := range g.Replicas {
			c.onNodes += onNode[node]
			if exhausted(node) {
				c.exhausted++
			}
		}
	}
	return slices.MinFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.exhausted, b.exhausted), cmp.Compare(a.onNodes, b.onNodes), cmp.Compare(a.inShard, b.inShard))
	}).number
}

package fsm

import (
	"context"

	"github.com/manykv/manykv/internal/background"
)

// schedulePrune asks for the removal of the cached pairs of dropped or replaced buckets, and of other shards.
func (d *Data) schedulePrune() {
	d.unpruned.Store(true)
	d.cache.pruningDue.Raise()
}

// pruneCache makes one pass over the cache of each shard that has asked for it.
func (c *cache) pruneCache(ctx context.Context) error {
	var due []*Data
	machines := c.registry.machinesOfData()
	for _, d := range machines {
		if d.unpruned.Load() {
			due = append(due, d)
		}
	}
	defer c.cfg.Budget.SetBacklog(background.Pruning, 0)
	for i, d := range due {
		c.cfg.Budget.SetBacklog(background.Pruning, c.values.Bytes()/int64(len(machines))*int64(len(due)-i))
		if err := c.whileOpen(ctx, d.prune); err != nil {
			return err
		}
	}
	return nil
}

// prune is urgent while it frees room that the buckets being read may need, as after a switch.
func (d *Data) prune(ctx context.Context) error {
	d.unpruned.Store(false)
	c, a := d.cache, d.state.Area()
	pacer, freed := c.newPacer(background.Pruning), false
	stale := func(bucket uint64, key []byte) bool {
		remove := d.isRetired(bucket) || !a.Owns(bucket, key)
		freed = freed || remove
		return remove
	}
	d.memory.Prune(stale, func() bool {
		if freed {
			c.warmingDue.Raise()
		}
		c.setUrgent(background.Pruning, freed && c.needed.Load())
		pacer.spend(ctx)
		a, freed = d.state.Area(), false
		return ctx.Err() == nil
	})
	d.memory.Filters().Forget(d.state.IsDropped)
	return ctx.Err()
}

// isRetired reports whether a bucket was dropped, or is only kept after its replacement.
func (d *Data) isRetired(bucket uint64) bool {
	kept := d.kept.Load()
	return d.state.IsDropped(bucket) || kept != nil && (*kept)[bucket]
}

// reviewKept makes the cache give up replaced contents, and fetch those that return to service or are about to.
func (d *Data) reviewKept() {
	w, kept := &d.warming, make(map[uint64]bool)
	more := false
	for bucket, fence := range d.state.Fences() {
		if fence.Replaced && !w.ranking.Expected[bucket] {
			kept[bucket] = true
			more = more || !d.isRetired(bucket)
		}
	}
	if before := d.kept.Swap(&kept); before != nil {
		for bucket := range *before {
			if !d.isRetired(bucket) {
				w.readAgain(bucket)
			}
		}
	}
	if more {
		d.schedulePrune()
	}
}

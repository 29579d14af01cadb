package fsm

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/fsm/internal/keyfilter"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/internal/background"
)

// Filling the cache by misses would take minutes: each is a random read, and the last pairs are
// missed rarely. Reading a shard in order is ten times cheaper, and one read of the disk then replaces hundreds.
// So a store warms its cache, in the order that cache_plan.go chooses. It skips the kept contents of a replaced
// bucket, which would take the room of the new ones. The same scan fills the key filters.

const (
	// warmStepBytes is how much one iterator reads: enough for the disk to read ahead, and little
	// enough that Close and the deletion of old tables hardly wait.
	warmStepBytes = 16 << 20
	// warmBatchBytes is how much is added to the cache at once, while the shard's readers and writers wait.
	warmBatchBytes = 256 << 10
	// maxRefused is how often a batch is read again before it is left to readers.
	maxRefused = 8
	// maxWarmers is how many shards are read at once: about what a fast disk delivers.
	maxWarmers = 4
	// narrowedShare is the fraction of the usual readers that may use the disk while their buckets are warmed. That still
	// saturates a volume with a limit on its operations, but its queue stays short.
	narrowedShare = 8
	// urgentFor is how long warming stays urgent after a reader has missed a key of its buckets.
	urgentFor = time.Second
)

// warmCache returns when nothing is left to read or the cache is full. It also adapts reads to what fits into the block cache.
func (c *cache) warmCache(ctx context.Context) error {
	if err := c.reviewFilters(); err != nil {
		return err
	}
	machines, ranking := c.toWarm()
	if len(machines) == 0 {
		c.sizeBlockCache()
		return nil
	}
	defer c.beginCacheScan()()
	defer c.permits.Widen()
	defer c.cfg.Budget.SetBacklog(background.Warming, 0)
	cpuBound := false
	for ; len(machines) > 0; machines, ranking = c.toWarm() { // in turns, so that the shards share a cache that is too small
		c.cfg.Budget.SetBacklog(background.Warming, c.warmingBacklog(machines))
		for some := range slices.Chunk(machines, min(runtime.GOMAXPROCS(0), maxWarmers)) {
			urgent := slices.ContainsFunc(some, (*Data).readersMiss)
			c.setUrgent(background.Warming, urgent)
			c.narrowReads(urgent, cpuBound)
			misses, waits := c.readStats.misses.Load(), c.readStats.disk.Waits.Load()
			if err := warmRound(ctx, some); err != nil {
				return err
			}
			cpuBound = (c.readStats.disk.Waits.Load()-waits)*slowShare < c.readStats.misses.Load()-misses
			if c.demand.Rank() != ranking {
				break
			}
		}
	}
	return nil
}

// readersMiss reports whether clients have lately missed keys of the buckets that the shard has yet to warm.
func (d *Data) readersMiss() bool {
	w := &d.warming
	for _, p := range w.queue {
		if p.rank != valuecache.Read {
			break
		}
		if _, misses := d.cache.demand.Lookups(p.bucket); misses != p.misses {
			p.misses, w.missed = misses, time.Now()
		}
	}
	return w.queue[0].rank == valuecache.Read && time.Since(w.missed) < urgentFor
}

// narrowReads lets warming go first while it reads what readers miss. Otherwise they would leave it too little of
// the disk, and so prolong their own misses. Readers that rarely wait for the disk are cpuBound, and keep only half
// of the processors.
func (c *cache) narrowReads(urgent, cpuBound bool) {
	switch {
	case !urgent:
		c.permits.Widen()
	case cpuBound:
		c.permits.Narrow(int64(runtime.GOMAXPROCS(0)+1) / 2)
	default:
		c.permits.Narrow(c.permits.Total() / narrowedShare)
	}
}

// warmRound takes one step for each machine, in parallel.
func warmRound(ctx context.Context, machines []*Data) error {
	var round errgroup.Group
	for _, d := range machines {
		round.Go(func() error { return d.cache.whileOpen(ctx, d.warmStep) })
	}
	return errors.Join(round.Wait(), ctx.Err())
}

// warmStep caches the next pairs of the shard's first passes, as far as those have the same rank.
func (d *Data) warmStep(ctx context.Context) error {
	queue, left, pacer := d.warming.queue, warmStepBytes, d.cache.newPacer(background.Warming)
	proceed := func() bool {
		pacer.spend(ctx)
		return !pacer.overdue()
	}
	d.beginPasses()
	for _, p := range queue {
		if p.rank != queue[0].rank || left <= 0 || pacer.overdue() || !d.cache.values.MakeRoom(p.rank) {
			break
		}
		read, err := d.continuePass(p, left, proceed)
		if err != nil {
			return err
		}
		left -= max(read, warmBatchBytes) // even an empty bucket needs a seek
	}
	return nil
}

// beginPasses caches what the write buffer has of the buckets whose passes are new. The cache may have had no room for
// these pairs, and the passes read only Pebble.
func (d *Data) beginPasses() {
	buckets := make(map[uint64]bool)
	for _, p := range d.warming.queue {
		if p.bucket != 0 && !p.begun {
			buckets[p.bucket], p.begun = true, true
		}
	}
	if len(buckets) > 0 {
		d.memory.WarmBuffered(buckets)
	}
}

// continuePass reads about maxBytes at most, and asks proceed after each batch. It ends a pass that fails, and
// leaves those pairs to the readers.
func (d *Data) continuePass(p *pass, maxBytes int, proceed func() bool) (read int, err error) {
	epoch, skipped := d.memory.Epoch(), d.warming.skipped
	batch := warmBatch{keys: d.memory.Filters().Scan()}
	it, a, err := d.iterate(nil)
	if err != nil {
		return maxBytes, unlessDamage(err)
	}
	if d.dropped.Load() {
		p.next = ""
	} else {
		read, err = d.warmFrom(it, a, epoch, &batch, p, maxBytes, proceed)
	}
	if err = errors.Join(err, it.Close()); err != nil { // includes the iterator's own error
		d.cache.cfg.Logger.Warn("a shard could not be read into the value cache", "shard", d.shard, "error", err)
		p.next = ""
	}
	// Otherwise large values would be read completely, however many there are.
	if d.warming.skipped > max(skipped, d.cache.valueLimit()/max(1, d.cache.registry.machines.Load())) {
		p.next = ""
	}
	return read, nil
}

// warmFrom continues a pass with an iterator. It ends early if the iterator's rows may be outdated.
func (d *Data) warmFrom(it *pebble.Iterator, a *layout.Area, epoch shardmem.Epoch, batch *warmBatch, p *pass, maxBytes int, proceed func() bool) (read int, err error) {
	prefix, end := layout.ShardPrefix(a.Keyspace), keyspaceRows(a.Keyspace).End
	if p.bucket != 0 {
		_, end = a.Pairs(p.bucket)
	}
	it.SetBounds(prefix, end)
	it.SeekGE(append(layout.ShardPrefix(a.Keyspace), p.next...))
	batch.keys.Seek(hashAt(p.next))
	source := shardmem.Source{Keyspace: a.Keyspace, Epoch: epoch}
	skip := func(bucket uint64) bool { return d.isRetired(bucket) || d.warming.hasFinished(bucket) }
	for p.next != "" && read < maxBytes && d.cache.values.MakeRoom(p.rank) {
		next, err := batch.collect(it, a, skip, d.cache.values)
		if err != nil {
			return read, err
		}
		read += batch.read
		done := d.cache.values.MakeRoomFor(p.rank, batch.items)
		current := d.memory.Warm(batch.items, &source)
		done()
		p.refused++
		if current || p.refused > maxRefused {
			p.next, p.read, p.refused = next, p.read+int64(batch.read), 0
			d.warming.skipped += batch.skipped
		}
		if !proceed() || !current {
			break
		}
	}
	return read, nil
}

// warmBatch has copies of consecutive pairs.
type warmBatch struct {
	keys    *keyfilter.Scan // gets all pairs, including those that the cache refuses
	items   []valuecache.Item
	copies  []byte
	read    int   // bytes of all pairs
	skipped int64 // bytes of those that are too large for the cache
}

// collect replaces the batch with the area's next pairs, and returns the place after them.
func (b *warmBatch) collect(it *pebble.Iterator, a *layout.Area, skip func(bucket uint64) bool, cache *valuecache.Cache) (next Place, err error) {
	*b = warmBatch{keys: b.keys, items: b.items[:0], copies: b.copies[:0]}
	wanted := uint64(0) // the last bucket that skip has let through
	for skipForeign(a, it) {
		at := it.Key()
		row, err := it.ValueAndErr()
		if err == nil {
			err = layout.CheckRow(at[layout.ShardBytes:], row)
		}
		if err != nil {
			return "", err
		}
		bucket := layout.BucketOf(at)
		if bucket != wanted && skip(bucket) {
			b.keys.Skip(bucket)
			_, end := a.Pairs(bucket)
			it.SeekGE(end)
			continue
		}
		wanted = bucket
		b.keys.Add(bucket, layout.HashOf(at))
		if b.read >= warmBatchBytes {
			b.keys.Flush()
			return string(at[layout.ShardBytes:]), nil
		}
		b.read += len(at) + len(row)
		if cache.Fits(len(at) - layout.PairBytes + len(row)) {
			start := len(b.copies)
			b.copies = append(append(b.copies, at...), row...) // earlier items keep the old array if it grows
			b.items = append(b.items, shardmem.Item(b.copies[start:][:len(at)], b.copies[start+len(at):]))
		} else {
			b.skipped += int64(len(row))
		}
		it.Next()
	}
	if err := it.Error(); err != nil {
		return "", err
	}
	b.keys.EndBucket()
	return "", nil
}

package fsm

import (
	"context"
	"errors"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/fsm/valuecache"
)

// Filling the cache by misses would take minutes: each is a random read, and the last pairs are
// missed rarely. Reading a shard in order is ten times cheaper, and one read of the disk then replaces hundreds.
// So a store warms its cache, in the order that cache_plan.go chooses. It skips the kept contents of a replaced
// bucket, which would take the room of the new ones.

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
	// During warming, the block cache has room for the filters of all tables, for their indexes, which are
	// about 1/indexShare of their size, and for at least minPinnedBytes.
	indexShare, minPinnedBytes = 200, 16 << 20
	// dataBlockShare is the fraction of the block cache that stays for reading ahead and for large values.
	dataBlockShare = 4
)

// CacheDue receives a value when TendCache may have something to do.
func (s *Store) CacheDue() <-chan struct{} { return s.due.cache }

// TendCache removes pairs from the value cache that no shard can read any more, and warms it
// with the pairs of the open machines. It returns when nothing is left to do or the cache is full.
// It also builds key filters, and adapts reads to what fits into the block cache. Only one goroutine may call it.
func (s *Store) TendCache(ctx context.Context) error {
	if err := s.reviewFilters(); err != nil {
		return err
	}
	if err := s.pruneCache(); err != nil {
		return err
	}
	defer s.sizeBlockCache(false)
	if err := s.warm(ctx); err != nil {
		return err
	}
	return s.tendKeyFilters(ctx)
}

func (s *Store) warm(ctx context.Context) error {
	machines, rank := s.toWarm()
	if len(machines) == 0 {
		return nil
	}
	s.sizeBlockCache(true)
	defer s.permits.Widen()
	cpuBound := false
	for ; len(machines) > 0; machines, rank = s.toWarm() { // in turns, so that the shards share a cache that is too small
		for some := range slices.Chunk(machines, min(runtime.GOMAXPROCS(0), maxWarmers)) {
			s.narrowReads(rank, cpuBound)
			misses, waits := s.readStats.misses.Load(), s.readStats.disk.Waits.Load()
			if err := warmRound(ctx, some); err != nil {
				return err
			}
			cpuBound = (s.readStats.disk.Waits.Load()-waits)*slowShare < s.readStats.misses.Load()-misses
		}
		if err := s.pruneCache(); err != nil { // the shards drop a bucket one after the other
			return err
		}
	}
	return nil
}

// narrowReads lets warming go first while it reads what readers miss. Otherwise they would leave it too little of
// the disk, and so prolong their own misses. Readers that rarely wait for the disk are cpuBound, and keep only half
// of the processors.
func (s *Store) narrowReads(rank valuecache.Rank, cpuBound bool) {
	switch {
	case rank != valuecache.Read:
		s.permits.Widen()
	case cpuBound:
		s.permits.Narrow(int64(runtime.GOMAXPROCS(0)+1) / 2)
	default:
		s.permits.Narrow(s.permits.Total() / narrowedShare)
	}
}

// warmRound takes one step for each machine, in parallel.
func warmRound(ctx context.Context, machines []*Data) error {
	var round errgroup.Group
	for _, d := range machines {
		round.Go(d.warmStep)
	}
	return errors.Join(round.Wait(), ctx.Err())
}

// sizeBlockCache limits the block cache to what is useful beside the value cache. Warming would fill it
// with blocks whose pairs are cached, so it does not grow then. And memory that holds one block for a hot
// pair could hold a dozen such pairs, so it yields to a value cache that needs more.
func (s *Store) sizeBlockCache(warming bool) {
	if s.acquire() != nil {
		return
	}
	defer s.release()
	size := s.cfg.CacheBytes
	indexes := int64(s.db.Metrics().DiskSpaceUsage()/indexShare) + s.filters.bytes.Load()
	if warming {
		size = min(size, max(s.blocks.Size(), indexes, minPinnedBytes))
	}
	if s.cfg.BlocksYield && (s.Borrowed() > 0 || !s.values.HasRoom()) {
		size = min(size, indexes+s.cfg.CacheBytes/dataBlockShare)
	}
	s.blocks.Withhold(s.cfg.CacheBytes - size)
}

// schedulePrune makes TendCache remove the pairs of dropped or replaced buckets, and of other shards.
func (d *Data) schedulePrune() {
	d.unpruned.Store(true)
	d.store.due.cache.Raise()
}

func (s *Store) pruneCache() error {
	for _, d := range s.machinesOfData() {
		if err := d.prune(); err != nil {
			return err
		}
	}
	return nil
}

func (d *Data) prune() error {
	if !d.unpruned.Swap(false) {
		return nil
	}
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	a, fenced := d.state.Area(), d.state.Fences()
	gone := func(bucket uint64) bool { return d.state.IsDropped(bucket) || fenced.IsReplaced(bucket) }
	d.memory.Prune(func(bucket uint64, key []byte) bool { return gone(bucket) || !a.Owns(bucket, key) })
	d.warming.forget(gone)
	return nil
}

// warmStep caches the next pairs of the shard's first passes, as far as those have the same rank.
func (d *Data) warmStep() error {
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	queue, left := d.warming.queue, warmStepBytes
	for i, rank := 0, queue[0].rank; i < len(queue) && queue[i].rank == rank && left > 0 && d.store.values.MakeRoom(rank, nil); i++ {
		read, err := d.continuePass(queue[i], left)
		if err != nil {
			return err
		}
		left -= max(read, warmBatchBytes) // even an empty bucket needs a seek
	}
	return nil
}

// continuePass reads about maxBytes at most. It ends a pass that fails, and leaves those pairs to the readers.
func (d *Data) continuePass(p *pass, maxBytes int) (read int, err error) {
	epoch, skipped := d.memory.Epoch(), d.warming.skipped
	it, a, err := d.iterate(nil)
	if err != nil {
		return maxBytes, unlessDamage(err)
	}
	if d.dropped.Load() {
		p.next = ""
	} else {
		read, err = d.warmFrom(it, a, epoch, p, maxBytes)
	}
	if err = errors.Join(err, it.Close()); err != nil { // includes the iterator's own error
		d.store.cfg.Logger.Warn("a shard could not be read into the value cache", "shard", d.shard, "error", err)
		p.next = ""
	}
	// Otherwise large values would be read completely, however many there are.
	if d.warming.skipped > max(skipped, d.store.valueLimit()/max(1, d.store.machines.Load())) {
		p.next = ""
	}
	return read, nil
}

// warmFrom continues a pass with an iterator. It ends early if the iterator's rows may be outdated.
func (d *Data) warmFrom(it *pebble.Iterator, a *layout.Area, epoch shardmem.Epoch, p *pass, maxBytes int) (read int, err error) {
	prefix, end := layout.ShardPrefix(a.Keyspace), keyspaceRows(a.Keyspace).End
	if p.bucket != 0 {
		_, end = a.Pairs(p.bucket)
	}
	it.SetBounds(prefix, end)
	it.SeekGE(append(layout.ShardPrefix(a.Keyspace), p.next...))
	fenced, source := d.state.Fences(), shardmem.Source{Keyspace: a.Keyspace, Epoch: epoch}
	skip := func(bucket uint64) bool { return fenced.IsReplaced(bucket) || d.warming.hasFinished(bucket) }
	var batch warmBatch
	for p.next != "" && read < maxBytes && d.store.values.MakeRoom(p.rank, nil) {
		next, err := batch.collect(it, a, skip, d.store.values)
		if err != nil {
			return read, err
		}
		read += batch.read
		d.store.values.MakeRoom(p.rank, batch.items)
		current := d.memory.Warm(batch.items, &source)
		p.refused++
		if current || p.refused > maxRefused {
			p.next, p.read, p.refused = next, p.read+int64(batch.read), 0
			d.warming.skipped += batch.skipped
		}
		if !current {
			break
		}
	}
	return read, nil
}

// warmBatch has copies of consecutive pairs.
type warmBatch struct {
	items   []valuecache.Item
	copies  []byte
	read    int   // bytes of all pairs
	skipped int64 // bytes of those that are too large for the cache
}

// collect replaces the batch with the area's next pairs, and returns the place after them.
func (b *warmBatch) collect(it *pebble.Iterator, a *layout.Area, skip func(bucket uint64) bool, cache *valuecache.Cache) (next Place, err error) {
	*b = warmBatch{items: b.items[:0], copies: b.copies[:0]}
	wanted := uint64(0) // the last bucket that skip has let through
	for skipForeign(a, it) {
		at := it.Key()
		if b.read >= warmBatchBytes {
			return string(at[layout.ShardBytes:]), nil
		}
		row, err := it.ValueAndErr()
		if err == nil {
			err = layout.CheckRow(at[layout.ShardBytes:], row)
		}
		if err != nil {
			return "", err
		}
		bucket := layout.BucketOf(at)
		if bucket != wanted && skip(bucket) {
			_, end := a.Pairs(bucket)
			it.SeekGE(end)
			continue
		}
		wanted = bucket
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
	return "", it.Error()
}

// reviewCached makes the value cache give up replaced contents, and fetch those that have returned to service.
func (d *Data) reviewCached(before apply.Fences) {
	now := d.state.Fences()
	for id := range now {
		switch was, is := before.IsReplaced(id), now.IsReplaced(id); {
		case is && !was:
			d.schedulePrune()
		case was && !is:
			d.cold.Store(true)
			d.store.due.cache.Raise()
		}
	}
}

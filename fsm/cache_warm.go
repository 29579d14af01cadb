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
// missed rarely. Reading a shard in order is ten times cheaper. So a store warms its cache with every
// shard that it opens or restores, until the cache is full. Warming evicts nothing. When a cache that
// was full has room again, warming continues, or starts over. It skips the kept contents of a replaced
// bucket, which would take the room of the new ones.

const (
	// warmStepBytes is how much one iterator reads: enough for the disk to read ahead, and little
	// enough that Close and the deletion of old tables hardly wait.
	warmStepBytes = 16 << 20
	// warmBatchBytes is how much is added to the cache at once, while the shard's readers and writers wait.
	warmBatchBytes = 256 << 10
	// maxRefused is how often a batch is read again before it is left to readers.
	maxRefused = 8
	// rewarmShare is the fraction of the cache that must be free for a shard to be read again. Readers fill less room.
	rewarmShare = 16
	// maxWarmers is how many shards are read at once: about what a fast disk delivers.
	maxWarmers = 4
	// During warming, the block cache has room for the filters of all tables, for their indexes, which are
	// about 1/indexShare of their size, and for at least minPinnedBytes.
	indexShare, minPinnedBytes = 200, 16 << 20
	// dataBlockShare is the fraction of the block cache that stays for reading ahead and for large values.
	dataBlockShare = 4
)

// warming is the progress of warming the cache with a shard. Only TendCache uses it.
type warming struct {
	next    Place // "" if the shard is done
	skipped int64 // bytes of pairs that were too large for the cache
	refused int   // how often in a row the pairs at next were outdated before they could be added
}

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
	machines := s.toWarm()
	if len(machines) == 0 {
		return nil
	}
	s.sizeBlockCache(true)
	busy := false
	for ; len(machines) > 0; machines = s.toWarm() { // in turns, so that the shards share a cache that is too small
		for some := range slices.Chunk(machines, min(runtime.GOMAXPROCS(0), maxWarmers)) {
			misses, waits := s.readStats.misses.Load(), s.readStats.disk.Waits.Load()
			if err := s.warmRound(ctx, some, busy); err != nil {
				return err
			}
			busy = (s.readStats.disk.Waits.Load()-waits)*slowShare < s.readStats.misses.Load()-misses
		}
		if err := s.pruneCache(); err != nil { // the shards drop a bucket one after the other
			return err
		}
	}
	return nil
}

// warmRound takes one step for each machine, in parallel.
//
// busy means that readers miss the cache but rarely wait for the disk. Such readers would leave warming
// no processor time, and so prolong their own misses. The round therefore takes most of their permits,
// and leaves them half of the processors.
func (s *Store) warmRound(ctx context.Context, machines []*Data, busy bool) error {
	if busy {
		restore, err := s.permits.Narrow(ctx, int64(runtime.GOMAXPROCS(0)+1)/2)
		if err != nil {
			return err
		}
		defer restore()
	}
	var round errgroup.Group
	for _, d := range machines {
		round.Go(d.warmStep)
	}
	return errors.Join(round.Wait(), ctx.Err())
}

// toWarm returns the machines that have pairs left for the cache.
func (s *Store) toWarm() []*Data {
	size := s.valueLimit()
	roomy := size-s.values.Bytes() > size/rewarmShare
	return slices.DeleteFunc(s.intactData(), func(d *Data) bool {
		if d.cold.Swap(false) || roomy && d.warming.next == "" && d.memory.TakeIncomplete() {
			d.warming = warming{next: firstPlace}
		}
		return d.warming.next == "" || d.replacing.Load() || !s.values.HasRoom()
	})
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
	d.memory.Prune(func(bucket uint64, key []byte) bool {
		return d.state.IsDropped(bucket) || fenced.IsReplaced(bucket) || !a.Owns(bucket, key)
	})
	return nil
}

// warmStep caches the next pairs of the shard.
func (d *Data) warmStep() error {
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	epoch := d.memory.Epoch()
	it, a, err := d.iterate(nil)
	if err != nil {
		return unlessDamage(err)
	}
	if d.dropped.Load() {
		d.warming.next = ""
	} else if d.store.values.HasRoom() {
		err = d.warmFrom(it, a, epoch)
	}
	if err = errors.Join(err, it.Close()); err != nil { // includes the iterator's own error
		d.store.cfg.Logger.Warn("a shard could not be read into the value cache", "shard", d.shard, "error", err)
		d.warming.next = ""
	}
	// Otherwise a shard of large values would be read completely, however large it is.
	if d.warming.skipped > d.store.valueLimit()/max(1, d.store.machines.Load()) {
		d.warming.next = ""
	}
	return nil
}

// warmFrom reads one step. It ends early if the iterator's rows may be outdated.
func (d *Data) warmFrom(it *pebble.Iterator, a *layout.Area, epoch shardmem.Epoch) error {
	w, source := &d.warming, shardmem.Source{Keyspace: a.Keyspace, Epoch: epoch}
	var batch warmBatch
	it.SetBounds(layout.ShardPrefix(a.Keyspace), keyspaceRows(a.Keyspace).End)
	it.SeekGE(append(layout.ShardPrefix(a.Keyspace), w.next...))
	for read := 0; w.next != "" && read < warmStepBytes && d.store.values.HasRoom(); read += batch.read {
		next, err := batch.collect(it, a, d.state.Fences(), d.store.values)
		if err != nil {
			return err
		}
		current := d.memory.Warm(batch.items, &source)
		w.refused++
		if current || w.refused > maxRefused {
			*w = warming{next: next, skipped: w.skipped + batch.skipped}
		}
		if !current {
			break
		}
	}
	return nil
}

// warmBatch has copies of consecutive pairs.
type warmBatch struct {
	items   []valuecache.Item
	copies  []byte
	read    int   // bytes of all pairs
	skipped int64 // bytes of those that are too large for the cache
}

// collect replaces the batch with the area's next pairs, and returns the place after them.
func (b *warmBatch) collect(it *pebble.Iterator, a *layout.Area, fenced apply.Fences, cache *valuecache.Cache) (next Place, err error) {
	*b = warmBatch{items: b.items[:0], copies: b.copies[:0]}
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
		if bucket := layout.BucketOf(at); fenced.IsReplaced(bucket) {
			_, end := a.Pairs(bucket)
			it.SeekGE(end)
			continue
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

package fsm

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/bloom"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/background"
)

// A bucket in which callers often ask for missing keys gets a key filter (shardmem/filter.go). A filter cannot forget
// deleted keys, so this file also replaces it when that pays. Building one reads the shard's part of the bucket, so the
// futile lookups in that bucket must first have cost a part of that.

const (
	// reviewLookups is the number of futile lookups after which a shard asks whether it needs new filters.
	reviewLookups = 1024
	// minLookups is how many of them a bucket needs, however small it is.
	minLookups = 32
	// lookupBytes is how much a scan reads in the time of a futile lookup.
	lookupBytes = 1 << 10
	// eagerBuild is how much sooner a bucket gets its first filter. A later one may gain nothing.
	eagerBuild = 32
	// keyFilterShare is the fraction of a node's memory that the filters of all shards may use.
	keyFilterShare = 32
	// keyFilterBytes is the size of a new filter for each key, which leaves room for a third more.
	keyFilterBytes = bloom.KeyBytes + 1
	// minFilterKeys keeps the filter of a new bucket from growing in tiny segments.
	minFilterKeys = 256
)

// futileLookups counts the lookups in Pebble that have found nothing.
type futileLookups struct {
	mu       sync.Mutex
	total    int64
	byBucket map[uint64]int64 // since the bucket's last build
}

// noteFutileLookup is called when Pebble did not have a pair.
func (d *Data) noteFutileLookup(bucket uint64) {
	f := &d.futile
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byBucket == nil {
		f.byBucket = make(map[uint64]int64)
	}
	f.byBucket[bucket]++
	f.total++
	if f.total%reviewLookups == 0 {
		d.store.due.keyFilters.Raise()
	}
}

// frequent returns the counts of at least minLookups.
func (f *futileLookups) frequent() map[uint64]int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	counts := maps.Clone(f.byBucket)
	maps.DeleteFunc(counts, func(_ uint64, count int64) bool { return count < minLookups })
	return counts
}

func (f *futileLookups) forget(which func(bucket uint64) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byBucket, func(bucket uint64, _ int64) bool { return which(bucket) })
}

func everyBucket(uint64) bool { return true }

func (d *Data) discardKeyFilters(which func(bucket uint64) bool) {
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.memory.DiscardFilters(which)
}

// buildKeyFilters builds the filters that are worth it, one after the other.
func (s *Store) buildKeyFilters(ctx context.Context) error {
	machines := s.intactData()
	maxBytes := s.cfg.Memory / keyFilterShare / int64(len(machines)+1) // one share is for the filter being built
	var builds []*filterBuild
	var backlog int64
	for _, d := range machines {
		d.limitKeyFilters(maxBytes)
		for _, b := range d.dueKeyFilters(maxBytes) {
			builds = append(builds, b)
			backlog += b.size.Bytes
		}
	}
	if len(builds) == 0 {
		return nil
	}
	defer s.beginCacheScan()()
	defer s.cfg.Budget.SetBacklog(background.KeyFilters, 0)
	for _, b := range builds {
		s.cfg.Budget.SetBacklog(background.KeyFilters, backlog)
		for b.begin(); b.next != ""; {
			if err := b.step(ctx, warmStepBytes); err != nil {
				return err
			}
		}
		backlog -= b.size.Bytes
	}
	return nil
}

// limitKeyFilters discards filters if the shard's share has shrunk, because the node has gained shards.
func (d *Data) limitKeyFilters(maxBytes int64) {
	d.memory.LimitFilters(maxBytes)
	if d.memory.FilterBytes() > maxBytes {
		d.discardKeyFilters(func(uint64) bool { return d.memory.FilterBytes() > maxBytes })
	}
}

// dueKeyFilters returns the builds that would pay, and that fit into the shard's share.
func (d *Data) dueKeyFilters(maxBytes int64) (builds []*filterBuild) {
	futile := d.futile.frequent()
	if len(futile) == 0 {
		return nil
	}
	buckets, sizes := slices.Sorted(maps.Keys(futile)), make(map[uint64]BucketSize)
	if _, ok := d.AddSizes(sizes, buckets); !ok {
		return nil
	}
	free := maxBytes - d.memory.FilterBytes()
	for _, bucket := range buckets {
		size, wasted, room := sizes[bucket], futile[bucket]*lookupBytes, free
		if old := d.memory.Filter(bucket); old != nil {
			room += old.Bytes()
		} else {
			wasted *= eagerBuild
		}
		keys := max(size.Keys, minFilterKeys)
		if wasted < size.Bytes+size.Keys*scanRowBytes || room < keys { // less than a byte for each key would rule out too few
			continue
		}
		bytes := min(keys*keyFilterBytes, room)
		builds = append(builds, &filterBuild{data: d, bucket: bucket, size: size, bytes: bytes})
		free = room - bytes
	}
	return builds
}

// filterBuild is the scan that fills a bucket's next filter.
type filterBuild struct {
	data   *Data
	bucket uint64
	size   BucketSize
	bytes  int64 // the initial size of the filter

	filter *bloom.Filter
	next   Place // where the scan continues; "" if it has ended
}

func (b *filterBuild) begin() {
	b.filter, b.next = bloom.New(b.bytes), placeOf(b.bucket)
	b.data.buffer.pebbleMu.Lock()
	defer b.data.buffer.pebbleMu.Unlock()
	b.data.memory.BeginFilter(b.bucket, b.filter)
}

// step adds the next keys to the filter, and puts it into service after the last one.
func (b *filterBuild) step(ctx context.Context, maxBytes int) error {
	d := b.data
	return d.store.whileOpen(ctx, func(ctx context.Context) error {
		it, a, err := d.iterate(nil)
		if err == nil {
			b.next, err = b.addKeys(ctx, it, a, maxBytes)
			err = errors.Join(err, it.Close()) // includes the iterator's own error
		}
		if err != nil {
			d.store.cfg.Logger.Warn("the keys of a bucket could not be read into a filter", "shard", d.shard, "bucket", b.bucket, "error", err)
			b.next = ""
		}
		if b.next == "" {
			b.end(err == nil)
		}
		return ctx.Err()
	})
}

func (b *filterBuild) end(complete bool) {
	d := b.data
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.memory.EndFilter(b.filter, complete && !d.state.IsDropped(b.bucket))
	d.futile.forget(func(bucket uint64) bool { return bucket == b.bucket })
}

// addKeys returns where to continue, or "" after the last pair.
func (b *filterBuild) addKeys(ctx context.Context, it *pebble.Iterator, a *layout.Area, maxBytes int) (Place, error) {
	pacer := b.data.store.newPacer(background.KeyFilters)
	defer pacer.spend(ctx)
	it.SetBounds(a.Pairs(b.bucket))
	read, paid := 0, 0
	for it.SeekGE(append(layout.ShardPrefix(a.Keyspace), b.next...)); it.Valid(); it.Next() {
		at := it.Key()
		hash, _, err := splitPairKey(at)
		if err != nil {
			return "", err
		}
		if read >= maxBytes || pacer.overdue() {
			return string(at[layout.ShardBytes:]), nil
		}
		b.filter.Add(hash)
		read += len(at) + len(it.Value()) + scanRowBytes
		if read-paid >= warmBatchBytes {
			pacer.spend(ctx)
			paid = read
		}
	}
	return "", it.Error()
}

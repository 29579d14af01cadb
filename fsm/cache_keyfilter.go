package fsm

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/keyfilter"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/sharding"
)

// Writes and warming fill the key filters (package keyfilter), so most need no scan of their own. This file has the two
// exceptions: warming has stopped before the end of a bucket, or a filter has too many deleted keys. Either scan
// reads values, so it happens only for a bucket whose missing keys are asked for, and in proportion to what it saves.

const (
	// keyFilterShare is the fraction of a node's memory that the filters of all shards may use.
	keyFilterShare = 32
	// bitsPerKey is the size of a restarted filter, which leaves room for a third more keys. With less than
	// minBitsPerKey, it would rule out too few.
	bitsPerKey, minBitsPerKey = 32, 12
	// A filter is bloated if it has bloatFactor times as many keys as its bucket, and bloatKeys more.
	bloatFactor, bloatKeys = 3, 4096
	// keyFilterPeriod is about how long a filter stays in use after it was last needed.
	keyFilterPeriod = time.Minute

	// futileSample is how many futile lookups, which found nothing in Pebble, the last of them stands for.
	futileSample = 256
	// lookupBytes is how much a scan reads in the time of a futile lookup.
	lookupBytes = 1 << 10
	// eagerFill is how much more a scan may read for a filter that is incomplete. A replacement may gain nothing.
	eagerFill = 32
	// maxFilterReviews is the length of the queue of reviews. A filter that finds it full asks again later.
	maxFilterReviews = 256
)

// filterReview asks whether the filter of a bucket needs a scan.
type filterReview struct {
	shard  sharding.Shard
	bucket uint64
}

// filterReviews is the work of reviewKeyFilters.
type filterReviews struct {
	futile atomic.Int64 // the futile lookups of all shards
	// full has the filters that need more memory, and sampled has one for every futileSample lookups.
	full, sampled chan filterReview
	aged          time.Time // when the current keyFilterPeriod began; only for reviewKeyFilters
}

func newFilterReviews() *filterReviews {
	return &filterReviews{full: make(chan filterReview, maxFilterReviews), sampled: make(chan filterReview, maxFilterReviews), aged: time.Now()}
}

func (d *Data) newKeyFilters() *keyfilter.Set {
	return keyfilter.New(d.cache.keyFilterLimit, func(bucket uint64) { d.askForReview(d.cache.filterReviews.full, bucket) })
}

// keyFilterLimit returns the memory for the filters of one shard. One more share is for the copy of a filter that grows.
func (c *cache) keyFilterLimit() int64 {
	return c.cfg.keyFilterBytes / (c.registry.machines.Load() + 1)
}

// resetKeyFilters is called when the shard has other rows. empty says that it has none.
func (d *Data) resetKeyFilters(empty bool) {
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.memory.Filters().Reset(empty)
}

// noteFutileLookup is called when Pebble did not have a pair.
func (d *Data) noteFutileLookup(bucket uint64) {
	if reviews := d.cache.filterReviews; reviews.futile.Add(1)%futileSample == 0 {
		d.askForReview(reviews.sampled, bucket)
	}
}

func (d *Data) askForReview(queue chan<- filterReview, bucket uint64) {
	select {
	case queue <- filterReview{d.shard, bucket}:
	default:
	}
	d.cache.keyFiltersDue.Raise()
}

// take empties the queues, and returns the futile lookups of each review.
func (r *filterReviews) take() map[filterReview]int64 {
	futile := make(map[filterReview]int64)
	for range len(r.full) {
		futile[<-r.full] = 0
	}
	for range len(r.sampled) {
		futile[<-r.sampled] += futileSample
	}
	return futile
}

// reviewKeyFilters keeps the filters within their memory, and runs the scans that are worth it, one after the other.
func (c *cache) reviewKeyFilters(ctx context.Context) error {
	reviews := c.filterReviews
	aging := time.Since(reviews.aged) >= keyFilterPeriod
	if aging {
		reviews.aged = time.Now()
	}
	for _, d := range c.registry.machinesOfData() {
		if aging {
			d.memory.Filters().Age()
		}
		d.memory.Filters().MakeRoom(0) // its share shrinks when the node gains shards
	}
	for review, futile := range reviews.take() {
		d := c.registry.opened(review.shard)
		if d == nil || d.Damage() != nil || d.state.IsDropped(review.bucket) {
			continue
		}
		if err := d.fillKeyFilter(ctx, review.bucket, d.planKeyFilter(review.bucket, futile)); err != nil {
			return err
		}
	}
	return nil
}

// planKeyFilter discards or restarts the filter of a bucket if that is due. It returns how many bytes a scan may read for it now.
func (d *Data) planKeyFilter(bucket uint64, futile int64) (scanBytes int64) {
	filters, sizes := d.memory.Filters(), make(map[uint64]BucketSize)
	if futile > 0 {
		filters.NoteFutile(bucket, futile)
	}
	if _, known := d.AddSizes(sizes, []uint64{bucket}); !known {
		return 0
	}
	size, f := sizes[bucket], filters.Status(bucket)
	bloated := f.Keys > bloatFactor*size.Keys+bloatKeys
	if futile == 0 && !f.InUse {
		if bloated {
			filters.Discard(bucket)
		}
		return 0
	}
	minBytes, wanted := keyfilter.MinBytes+size.Keys*minBitsPerKey/8, keyfilter.MinBytes+size.Keys*bitsPerKey/8
	stale := bloated || f.Futile*lookupBytes > size.Bytes+f.Keys*scanRowBytes
	if minBytes > d.cache.keyFilterLimit() || futile > 0 && f.Complete && !stale { // discarding other filters would gain nothing
		return 0
	}
	bytes := min(wanted, filters.MakeRoom(wanted)+f.Bytes)
	switch {
	case bytes < minBytes:
		return 0
	case stale:
		d.restartKeyFilter(bucket, bytes)
		return 2 * (size.Bytes + (size.Keys+1)*scanRowBytes) // the size is only an estimate
	case f.Complete, d.cache.scans.Load() > 0: // warming may be about to read the same pairs
		return 0
	case f.Bytes == 0:
		d.restartKeyFilter(bucket, bytes)
	}
	return futile * lookupBytes * eagerFill
}

func (d *Data) restartKeyFilter(bucket uint64, bytes int64) {
	d.buffer.pebbleMu.Lock()
	defer d.buffer.pebbleMu.Unlock()
	d.memory.Filters().Restart(bucket, bytes)
}

// fillKeyFilter continues the scan for a bucket's filter, until that is complete or the scan has read about maxBytes.
func (d *Data) fillKeyFilter(ctx context.Context, bucket uint64, maxBytes int64) error {
	if maxBytes <= 0 {
		return nil
	}
	c := d.cache
	defer c.beginCacheScan()()
	defer c.cfg.Budget.SetBacklog(background.KeyFilters, 0)
	step := func(ctx context.Context) error {
		read, err := d.keyFilterStep(ctx, bucket, int(min(maxBytes, warmStepBytes)))
		if err != nil {
			c.cfg.Logger.Warn("the keys of a bucket could not be read into a filter", "shard", d.shard, "bucket", bucket, "error", err)
		}
		maxBytes -= int64(read)
		if err != nil || read == 0 {
			maxBytes = 0
		}
		return ctx.Err()
	}
	for maxBytes > 0 {
		c.cfg.Budget.SetBacklog(background.KeyFilters, maxBytes)
		if err := c.whileOpen(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

// keyFilterStep reads with one iterator. It reads nothing if the bucket's filter is complete or has been discarded.
func (d *Data) keyFilterStep(ctx context.Context, bucket uint64, maxBytes int) (read int, err error) {
	f := d.memory.Filters().Status(bucket)
	if f.Complete || f.Bytes == 0 {
		return 0, nil
	}
	scan := d.memory.Filters().Scan()
	it, a, err := d.iterate(nil)
	if err != nil {
		return 0, err
	}
	it.SetBounds(a.Pairs(bucket))
	it.SeekGE(binary.BigEndian.AppendUint64(layout.AppendPrefix(nil, a.Keyspace, bucket), f.Scanned))
	scan.Seek(bucket, f.Scanned)
	read, err = d.cache.scanKeys(ctx, it, scan, maxBytes)
	return read, errors.Join(err, it.Close()) // includes the iterator's own error
}

// scanKeys passes the next pairs of one bucket to a scan.
func (c *cache) scanKeys(ctx context.Context, it *pebble.Iterator, scan *keyfilter.Scan, maxBytes int) (read int, err error) {
	pacer := c.newPacer(background.KeyFilters)
	defer pacer.spend(ctx)
	paid, first := 0, uint64(math.MaxUint64)
	for ; it.Valid(); it.Next() {
		at := it.Key()
		hash, _, err := splitPairKey(at)
		if err != nil {
			return read, err
		}
		scan.Add(layout.BucketOf(at), hash)
		first = min(first, hash)
		if hash > first && (read >= maxBytes || pacer.overdue()) { // the next step starts at a hash, so it needs a greater one
			scan.Flush()
			return read, nil
		}
		read += len(at) + len(it.Value()) + scanRowBytes
		if read-paid >= warmBatchBytes {
			pacer.spend(ctx)
			paid = read
		}
	}
	if it.Error() == nil {
		scan.EndBucket()
	}
	return read, nil
}

// hashAt returns the bucket and the hash of a place. The hash is 0 only before a bucket's first pair, because a scan
// from there counts as complete.
func hashAt(p Place) (bucket, hash uint64) {
	at := append(layout.ShardPrefix(0), p...)
	if len(at) < layout.PairBytes {
		return layout.BucketOf(at), 0
	}
	return layout.BucketOf(at), max(layout.HashOf(at), 1)
}

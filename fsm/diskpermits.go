package fsm

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// A semaphore limits how many reads use Pebble at once. Its units are called permits. In the simple case, a read
// acquires one permit, reads its keys and releases the permit.
//
// That alone would not limit memory, because Pebble loads whole blocks, and a block with one large value has
// megabytes. So a permit also stands for permitBytes of memory, and a read that needs more acquires several.
//
// A read cannot know the size of a row before its block is loaded. It therefore estimates the size from the
// largest rows (largeRow) and blocks (largeBlock) that the store has seen recently. Concurrent reads update these
// estimates without a lock, and one may overwrite the update of another. That is harmless: the next read of a
// large row raises the estimate again.
//
// The semaphore serves reads in order, so hundreds of large reads would delay all others for seconds. They therefore
// wait in queues, and only the first of each queue waits for permits. Single keys and batches have separate queues,
// because the estimate cannot tell the small and the large values of one bucket apart.

const (
	// minDiskPermits keeps a small SSD or network disk busy.
	minDiskPermits = 64
	// maxDiskPermits limits the threads that wait for the disk.
	maxDiskPermits = 1024
	// permitsPerProcessor lets a processor read 32,000 keys a second from a disk that takes 0.5 ms for each.
	permitsPerProcessor = 16
	// permitsShare is the fraction of a node's memory that permits beyond minDiskPermits may stand for.
	permitsShare = 64
	// permitBytes is how much memory a read may use for each permit that it holds.
	permitBytes = 512 << 10
	// typicalVersions is how many copies of a row an iterator usually holds. It loads one from each
	// level of Pebble that has a version of the row.
	typicalVersions = 3
	// largeRowDecay makes estimates recover: each read lowers a largeRow by 1/largeRowDecay.
	largeRowDecay = 64
	// largeRowBuckets is the number of largeRows of a store. A bucket uses the one at its id modulo this number.
	largeRowBuckets = 256
	// largeBlockMemory is how long a store remembers a large block.
	largeBlockMemory = time.Minute
	// minReaders is how many reads of small rows can run at once, however large other blocks are.
	minReaders = 8
)

// errNoPermit means that a read could not acquire its permits at once. It must release its locks, wait for the
// permits and try again.
var errNoPermit = errors.New("the disk is busy")

// diskPermits returns how many goroutines of a node may read pairs from Pebble at once. Reads that find
// all their keys in memory need no permit.
func (c Config) diskPermits(processors int) int64 {
	return max(minDiskPermits, min(int64(processors)*permitsPerProcessor, c.Memory/permitsShare/permitBytes, maxDiskPermits))
}

// readLimiter has the permits of a store, and the estimates of how many a read needs.
type readLimiter struct {
	total                int64 // the size of permits
	permits              *semaphore.Weighted
	listings             *semaphore.Weighted // half as large, because a page takes long; acquired before permits
	keyQueue, batchQueue *semaphore.Weighted // held while a large read waits for permits
	largeBlock           largeBlock
	largeRows            [largeRowBuckets]largeRow
}

func newReadLimiter(total int64) readLimiter {
	return readLimiter{
		total: total, permits: semaphore.NewWeighted(total), listings: semaphore.NewWeighted(total / 2),
		keyQueue: semaphore.NewWeighted(1), batchQueue: semaphore.NewWeighted(1),
	}
}

// largeRow is the size of the largest row that reads of a bucket have seen recently.
type largeRow struct{ atomic.Int64 }

func (r *partRead) largeRow() *largeRow {
	return &r.Data.store.readLimit.largeRows[r.bucket%largeRowBuckets]
}

func (l *largeRow) note(bytes int) {
	if int64(bytes) > l.Load() {
		l.Store(int64(bytes))
	}
}

func (l *largeRow) decay() {
	if bytes := l.Load(); bytes > tableBlock { // smaller rows cost a block anyway
		l.Store(bytes - bytes/largeRowDecay)
	}
}

// largeBlock is the largest block that the store has recently read or written. Any read may have to load
// such a block: small rows may share it, and a Bloom filter has false positives for 1 % of other keys.
type largeBlock struct{ last atomic.Pointer[seenBlock] }

type seenBlock struct {
	permits int64
	at      time.Time
}

func (l *largeBlock) note(bytes int) {
	if permits := int64(bytes / permitBytes); permits > 1 && permits >= l.permits() {
		l.last.Store(&seenBlock{permits, time.Now()})
	}
}

// permits returns how many permits the block takes; at least 1.
func (l *largeBlock) permits() int64 {
	if b := l.last.Load(); b != nil && time.Since(b.at) < largeBlockMemory {
		return b.permits
	}
	return 1
}

// seekPermits returns the permits of a goroutine that reads small rows.
func (l *readLimiter) seekPermits() int64 { return min(l.largeBlock.permits(), l.total/minReaders) }

// listPermits returns the permits of a listing, which loads a block of every layer.
func (l *readLimiter) listPermits() int64 {
	return min(typicalVersions*l.largeBlock.permits(), l.total/2)
}

// permitsWanted returns the permits of a read that copies so many bytes from memory.
func (r *partRead) permitsWanted(copied int) int64 {
	l := &r.Data.store.readLimit
	bytes := int64(copied) + typicalVersions*r.largeRow().Load()
	return min(max(1+bytes/permitBytes, l.seekPermits()), l.total)
}

// queue returns where the read waits before it waits for permits, or nil if it is small.
func (r *partRead) queue() *semaphore.Weighted {
	switch l := &r.Data.store.readLimit; {
	case r.wanted <= l.total/minReaders:
		return nil
	case len(r.Keys) == 1:
		return l.keyQueue
	default:
		return l.batchQueue
	}
}

// awaitPermits waits for permits, first in a queue unless that is nil. The caller must hold none, or two reads
// could wait for each other.
func (d *Data) awaitPermits(ctx context.Context, queue, limit *semaphore.Weighted, permits int64) error {
	ctx, cancel := d.store.untilClosed(ctx)
	defer cancel()
	if d.awaitRows(ctx) != nil || acquireInQueue(ctx, queue, limit, permits) != nil {
		return fmt.Errorf("fsm: reading shard %d: %w: %w", d.shard, errNoPermit, context.Cause(ctx))
	}
	return nil
}

func acquireInQueue(ctx context.Context, queue, limit *semaphore.Weighted, permits int64) error {
	if queue != nil {
		if err := queue.Acquire(ctx, 1); err != nil {
			return err
		}
		defer queue.Release(1)
	}
	return limit.Acquire(ctx, permits)
}

package permits

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

const (
	// Min permits keep a small SSD or network disk busy.
	Min = 64
	// Bytes is how much memory a read may use for each permit that it holds.
	Bytes = 512 << 10
	// MinReaders is how many reads of small rows can run at once, however large other blocks are.
	MinReaders = 8

	// maxPermits limits the threads that wait for the disk.
	maxPermits = 1024
	// perProcessor lets a processor read 32,000 keys a second from a disk that takes 0.5 ms for each.
	perProcessor = 16
	// memoryShare is the fraction of a node's memory that permits beyond Min may stand for.
	memoryShare = 64
	// maxAhead is how many permits a read takes for reading ahead. It leaves at least half to other reads.
	maxAhead = Min / 2
)

// Limiter has the permits of a store, and the estimates of how many a read needs.
type Limiter struct {
	total                int64 // the number of permits
	permits              *gate
	listings             *semaphore.Weighted // half as large, because a page takes long; acquired before permits
	keyQueue, batchQueue *gate               // held while a large read waits for permits

	blockBytes int64 // the usual size of a block
	largeBlock largeBlock
	largeRows  [largeRowBuckets]largeRow
}

// New returns the limiter of a node with so much memory and so many processors, whose blocks usually have blockBytes.
func New(memory int64, processors int, blockBytes int64) *Limiter {
	total := max(Min, min(int64(processors)*perProcessor, memory/memoryShare/Bytes, maxPermits))
	return &Limiter{
		total: total, permits: &gate{limit: share{permits: total, readers: total}}, listings: semaphore.NewWeighted(total / 2),
		keyQueue: &gate{limit: reader(1)}, batchQueue: &gate{limit: reader(1)}, blockBytes: blockBytes,
	}
}

// AdmitListing waits for the permits of a listing, which loads a block of every layer. Before each wait it calls
// ready, which may wait for other things. Unless it fails, the caller must call release.
func (l *Limiter) AdmitListing(ctx context.Context, ready func(context.Context) error) (release func(), err error) {
	n := min(typicalVersions*l.largeBlock.permits(), l.total/2)
	if err := ready(ctx); err != nil {
		return nil, err
	}
	if err := l.listings.Acquire(ctx, n); err != nil {
		return nil, err
	}
	if err = ready(ctx); err == nil {
		err = l.permits.acquire(ctx, n)
	}
	if err != nil {
		l.listings.Release(n)
		return nil, err
	}
	return func() {
		l.permits.release(n)
		l.listings.Release(n)
	}, nil
}

// ReadAhead calls work in several goroutines, and waits for them. It uses the caller's permit, and as many free ones as
// maxHelpers further goroutines need. If there are none, it does nothing: alone, the caller would only read everything twice.
func (l *Limiter) ReadAhead(maxHelpers int, work func()) {
	var all sync.WaitGroup
	started, n := 0, l.seekPermits()
	for ; started < min(maxHelpers, maxAhead/int(n)) && l.permits.tryAcquire(reader(n)); started++ {
		all.Go(func() {
			defer l.permits.release(n)
			work()
		})
	}
	if started > 0 {
		work()
	}
	all.Wait()
}

// Total returns the number of permits.
func (l *Limiter) Total() int64 { return l.total }

// Narrow admits only so many readers at once, until the next call of Narrow or Widen.
func (l *Limiter) Narrow(readers int64) { l.permits.limitReaders(readers) }

// Widen admits as many readers as there are permits.
func (l *Limiter) Widen() { l.Narrow(l.total) }

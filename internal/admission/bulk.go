package admission

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file tells bulk work from a service. The size of a write cannot do that, because many small writes are bulk work too.

const (
	// Storing a write takes about workPerByte and workPerKey of a worker (package background), before its flush.
	workPerByte, workPerKey = 10 * time.Nanosecond, 2 * time.Microsecond
	// usagePeriod is the time constant with which past writes fade.
	usagePeriod = time.Second
	// rankEvery is how often the heavy buckets are chosen, and a choice holds for rankLasts.
	rankEvery, rankLasts = 20 * time.Millisecond, time.Second
	// heavyWork is the recent work of all buckets from which some are heavy: about 13,000 pairs of 256 bytes a second.
	heavyWork = float64(usagePeriod / 16)
	// forgottenWork is too little to keep a bucket's usage.
	forgottenWork = heavyWork / 1024
	// If the commands of a heavy bucket average loadKeys, calls with 1/lightShare as many keys are not part of that load.
	loadKeys, lightShare = 64, 4
	// minHeldShare is the fraction of the time for which a bucket must wait to be reported.
	minHeldShare = 0.1
)

// usage is what one bucket has recently written through this node's leaders. Its sums fade with usagePeriod.
type usage struct {
	heavy    bool
	work     float64 // in nanoseconds
	bytes    float64
	keys     float64   // the average per command, weighted by work
	held     float64   // for how many nanoseconds its writes were held back
	heldTill time.Time // the end of the last such wait
}

// ranking has the heavy buckets, each with the most keys per command that a light call may have.
type ranking struct {
	lightKeys map[uint64]int
	at        time.Time
}

// usages has the usage of all buckets. It is safe for concurrent use.
type usages struct {
	ranking atomic.Pointer[ranking]

	mu       sync.Mutex // guards the fields below; no lock is taken inside it
	byBucket map[uint64]*usage
	ranked   time.Time
}

// IsBulk reports whether a call that has so many keys for each shard or command is bulk work. That includes the reads of a
// heavy bucket: they usually come from its writers, so holding those back would help nobody.
func (s *Scheduler) IsBulk(bucket uint64, keys int) bool {
	r := s.usages.ranking.Load()
	if r == nil {
		return false
	}
	lightKeys, heavy := r.lightKeys[bucket]
	return heavy && max(keys, 1) > lightKeys && time.Since(r.at) < rankLasts
}

// noteWrite counts a proposal that has arrived.
func (all *usages) noteWrite(p *proposal) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.rank(p.arrived)
	u, work := all.of(p.bucket), float64(p.work())
	u.work += work
	u.bytes += float64(p.carried)
	u.keys += (float64(p.keysPerCommand()) - u.keys) * work / u.work
}

// noteHeld records that a bucket's writes wait until the given time.
func (all *usages) noteHeld(bucket uint64, now, until time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if u := all.of(bucket); until.After(u.heldTill) {
		u.held += float64(min(until.Sub(now), until.Sub(u.heldTill)))
		u.heldTill = until
	}
	all.rank(now)
}

// of returns the usage of a bucket. The caller holds mu.
func (all *usages) of(bucket uint64) *usage {
	u := all.byBucket[bucket]
	if u == nil {
		u = new(usage)
		all.byBucket[bucket] = u
	}
	return u
}

// rank lets the sums fade, and chooses the heavy buckets: those with at least half of the heaviest one's work. The caller holds mu.
func (all *usages) rank(now time.Time) {
	elapsed := now.Sub(all.ranked)
	if elapsed < rankEvery {
		return
	}
	all.ranked = now
	factor := math.Exp(-float64(elapsed) / float64(usagePeriod))
	var total, heaviest float64
	for bucket, u := range all.byBucket {
		u.fade(now, factor)
		total += u.work
		heaviest = max(heaviest, u.work)
		if u.work < forgottenWork {
			delete(all.byBucket, bucket)
		}
	}
	r := &ranking{lightKeys: make(map[uint64]int), at: now}
	for bucket, u := range all.byBucket {
		// A workload near the threshold would otherwise alternate, and be held back for its own sake.
		u.heavy = u.work >= heaviest/2 && (total >= heavyWork || u.heavy && total >= heavyWork/2)
		switch {
		case !u.heavy:
		case u.keys >= loadKeys:
			r.lightKeys[bucket] = int(u.keys / lightShare)
		default:
			r.lightKeys[bucket] = 0
		}
	}
	all.ranking.Store(r)
}

func (u *usage) fade(now time.Time, factor float64) {
	work := u.work * factor
	if now.Sub(u.heldTill) < rankEvery { // waiting must not turn a load into a service
		work = max(work, min(u.work, 2*heavyWork))
	}
	u.work = work
	u.bytes *= factor
	u.held *= factor
}

// HeldBucket is a bucket whose bulk writes have been held back in the last seconds.
type HeldBucket struct {
	Bucket uint64
	Rate   float64 // the bytes per second that it writes through this node's leaders
	Share  float64 // the fraction of the time for which it was held back
}

// HeldBack returns the buckets that are being held back, in the order of their IDs.
func (s *Scheduler) HeldBack() (held []HeldBucket) {
	all := &s.usages
	all.mu.Lock()
	defer all.mu.Unlock()
	all.rank(time.Now())
	for bucket, u := range all.byBucket {
		if share := u.held / float64(usagePeriod); share >= minHeldShare {
			held = append(held, HeldBucket{Bucket: bucket, Rate: u.bytes / usagePeriod.Seconds(), Share: min(share, 1)})
		}
	}
	slices.SortFunc(held, func(a, b HeldBucket) int { return cmp.Compare(a.Bucket, b.Bucket) })
	return held
}

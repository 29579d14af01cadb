package fsm

import (
	"context"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/kv"
)

// An orphan is an expiry row whose pair is missing or has no expiry. Looking up the pairs of all rows would cost too much
// in a large shard, so a search takes samples, and reads on only where they have many orphans. It cannot step over a
// group of them, because the rows of one TTL are spread over at least 1/16 of it (periodBefore).

const (
	// sampleRows is the size of a sample.
	sampleRows = 32
	// sampleStride is the distance between samples, as a fraction of the time until their rows are due.
	sampleStride = 32
	// orphanShare is the fraction of the rows' bytes from which orphans are worth removing.
	orphanShare = 4
	// deletionsPerLookup is how many pairs must be deleted for each futile lookup before the next search.
	deletionsPerLookup = 4
	// searchPause, in ms, separates searches, each of which may empty the write buffer. Each futile lookup adds 1 ms.
	searchPause = 1000
	// longPauses is the number of such pauses after which a single removal is enough. A pair that expires leaves
	// an orphan only if its TTL was shortened.
	longPauses = 60
)

// orphanSearch is a Sweeper's pass over the rows that are not due soon.
type orphanSearch struct {
	running bool
	next    layout.ExpiryRow // the first row that it has not read
	rich    bool             // the last rows had many orphans
	futile  int64            // the lookups that it has spent on other rows; large values count as several
	ended   uint64           // the time at which the last search ended; 0 before the first

	skipped    *layout.ExpiryRow // where the last stride began; nil unless the search has just taken a long one
	shortUntil uint64            // the search takes short strides among the rows that are due before this time
}

// due reports whether a search is running or should begin.
func (o *orphanSearch) due(activity *expiryActivity, now uint64) bool {
	if o.running || activity.lastDue.Load() < now+maxHeld {
		return o.running
	}
	pause := searchPause + uint64(o.futile)
	if activity.dropped.Load() || activity.deletions.Load() >= deletionsPerLookup*max(o.futile, sampleRows) {
		return now >= o.ended+pause
	}
	return activity.removed.Load() && now >= o.ended+longPauses*pause
}

// step examines the next rows, and adds the orphans among them to a round if there are enough.
func (o *orphanSearch) step(ctx context.Context, d *Data, now uint64, r *sweepRound) (err error) {
	if !o.running {
		*o = orphanSearch{running: true, next: layout.ExpiryRow{Due: now + maxHeld}}
		d.activity.deletions.Store(0)
		d.activity.dropped.Store(false)
		d.activity.removed.Store(false)
		if d.activity.distant.Swap(false) {
			if err := d.Drain(); err != nil {
				return err
			}
		}
	}
	page := sweepRound{maxRows: sampleRows, maxBytes: r.maxBytes - r.bytes}
	if o.rich {
		page.maxRows = max(r.maxRows-len(r.rows), sampleRows)
	}
	o.next, err = d.readExpiries(o.next, func(f layout.ExpiryRow) bool {
		if page.full() {
			return false
		}
		page.add(f)
		return true
	})
	if err != nil {
		return err
	}
	if err := o.examine(ctx, d, page.rows, r); err != nil {
		return err
	}
	skipped := o.skipped
	o.skipped = nil
	switch {
	case o.rich && skipped != nil: // the stride has landed among orphans, and passed over the first ones
		o.next, o.shortUntil, o.rich = *skipped, page.rows[0].Due, false
	case o.next.Due == NoEnd:
		o.running, o.ended = false, now
	case !o.rich:
		o.stride(now)
	}
	return nil
}

// stride moves on to the next sample.
func (o *orphanSearch) stride(now uint64) {
	length := (max(o.next.Due, now+maxHeld) - now) / sampleStride
	if o.next.Due <= o.shortUntil {
		length /= sampleStride
	} else {
		o.skipped = new(o.next)
	}
	o.next = layout.ExpiryRow{Due: o.next.Due + length}
}

// examine looks up the pairs of some rows, and ignores those after the first megabytes of values. Rows that are due wait meanwhile.
func (o *orphanSearch) examine(ctx context.Context, d *Data, rows []layout.ExpiryRow, r *sweepRound) error {
	sortByBucket(rows)
	var orphans []layout.ExpiryRow
	var allBytes, orphanBytes, lookups int
	_, err := d.readPairsOf(ctx, rows, kv.MaxValueBytes, 0, func(i int, p Pair) {
		allBytes += rows[i].Size()
		lookups += 1 + len(p.Value)/tableBlock
		if p.End == 0 {
			orphans = append(orphans, rows[i])
			orphanBytes += rows[i].Size()
		}
	})
	o.rich = len(orphans) > 0 && orphanBytes*orphanShare >= allBytes
	if !o.rich {
		o.futile += int64(lookups)
		return err
	}
	d.activity.distant.Store(true) // or the next search would find them in Pebble again
	for _, f := range orphans {
		r.add(f)
	}
	return err
}

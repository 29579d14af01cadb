package fsm

import (
	"time"

	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
)

// One atomic change can have more events than a shard keeps. Its watchers would miss them all, however quickly they
// ask. So a watched shard temporarily borrows the memory for such a batch.

const (
	// maxLoanBytes limits the loans of a store. It is enough for three of the largest changes.
	maxLoanBytes = 128 << 20
	// loanTime is how long a watcher has to ask for the events.
	loanTime = 10 * time.Second
	// watcherAbsence is how long a shard counts as followed after a watch has begun.
	watcherAbsence = 2 * time.Minute
)

// eventBytes returns the memory for the shard's events, including loans.
func (d *Data) eventBytes() int { return d.store.eventShare() + int(d.eventLoans.Load()) }

// borrowForEvents takes a loan if the events of a large change would displace most others.
func (d *Data) borrowForEvents(b *rowBatch, omit func(*rowtable.Write) bool) {
	if !b.commands.Joined || !d.watched.Within(watcherAbsence) && !d.store.backlog.active() {
		return
	}
	var sizer events.Sizer
	for i := range b.rows {
		switch r := &b.rows[i]; {
		case layout.BucketOf(r.Key) == 0:
		case omit(r):
			sizer.Add(len(r.Key) - layout.PairBytes + layout.VersionBytes + layout.ExpiryBytes)
		default:
			sizer.Add(len(r.Key) - layout.PairBytes + len(r.Value))
		}
	}
	bytes := int64(sizer.Bytes)
	if bytes <= int64(d.store.eventShare()/2) {
		return
	}
	if d.store.eventLoans.Add(bytes) > maxLoanBytes {
		d.store.eventLoans.Add(-bytes)
		return
	}
	d.eventLoans.Add(bytes)
	time.AfterFunc(loanTime, func() {
		d.eventLoans.Add(-bytes)
		d.store.eventLoans.Add(-bytes)
		if d.store.backlog.active() {
			d.store.trimBacklog()
		} else {
			d.events.Trim(d.eventBytes())
		}
	})
}

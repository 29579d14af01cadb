package fsm

import (
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/internal/layout"
)

// Expired pairs fill the disk if clients write expiries faster than sweeps remove them. So a shard that is behind counts the
// difference as its debt. As that grows, expiry first stops pausing, and then the shard's writes with a TTL slow down.
// The age of the backlog would not do, because it also grows while a single mass expiry is being removed.

const (
	// lateAfter is the age from which rows that are due are a backlog.
	lateAfter = time.Second
	// A debt is measured by the time that sweeps would need for it. Expiry stops pausing at urgentSeconds, and writes slow
	// down from slowSeconds on, at most to minWriteShare of the sweeps' rate.
	urgentSeconds, slowSeconds, minWriteShare = 10, 30, 0.25
	// rateSeconds is about how long the sweeps' rate is averaged. It counts as at least minSweepRate rows a second.
	rateSeconds, minSweepRate = 4, 100
)

// sweepProgress describes the rows that a Sweeper has not named yet.
type sweepProgress struct {
	oldest   uint64           // when the first of them is due
	inMemory int64            // the size of those that it has read, and that are due
	next     layout.ExpiryRow // the first one that it has not read

	overflowed bool // see window
	backlog    int64
}

// remaining describes the Sweeper's rows.
func (s *Sweeper) remaining(now uint64) *sweepProgress {
	w := &s.window
	p := &sweepProgress{oldest: s.firstDeadline(), inMemory: w.size, next: s.next, overflowed: w.overflowed, backlog: w.backlog}
	// Rows outside the window are due within seconds, so they all count once the first is late.
	if late := now - min(now, uint64(lateAfter.Milliseconds())); len(s.held) > 0 && s.held[0].until < late || s.buffered.firstDue() < late {
		p.inMemory += int64(s.heldBytes + s.buffered.bytes)
	}
	return p
}

func (s *Sweeper) reportProgress(now uint64) { s.d.arrears.progress.Store(s.remaining(now)) }

// size estimates the bytes of the rows that are due at a time.
func (p *sweepProgress) size(d *Data, now uint64) int64 {
	if p.next.Due > now || d.store.acquire() != nil {
		return p.inMemory
	}
	defer d.store.release()
	end, _ := d.state.Area().Expiries(now + 1)
	return p.inMemory + d.store.estimate(layout.ExpiryKey(d.keyspace(), p.next.Due, p.next.Bucket, p.next.Key), end)
}

// arrears tells how far a shard's sweeps are behind.
type arrears struct {
	progress atomic.Pointer[sweepProgress] // nil unless the shard has a Sweeper

	written, writtenBytes, named, refiled atomic.Int64 // since the last measurement; see sweepSecond

	debt      expiryDebt   // only measureBacklogs uses it
	writeRate atomic.Int64 // the last result of debt.writeRate
}

// noteExpiries counts a batch of so many bytes that has been written.
func (d *Data) noteExpiries(b *rowBatch, bytes int) {
	if b.commands.Expiries > 0 {
		d.arrears.written.Add(int64(b.commands.Expiries))
		d.arrears.writtenBytes.Add(int64(bytes))
	}
	if b.expiredPairs > 0 {
		d.store.expiredPairs.Add(uint64(b.expiredPairs))
	}
}

func (a *arrears) noteRound(named, refiled int) {
	a.named.Add(int64(named))
	a.refiled.Add(int64(refiled))
}

// EndSweeps says that the shard no longer has a Sweeper, because another replica leads it.
func (d *Data) EndSweeps() { d.arrears.progress.Store(nil) }

// expiryAge returns how long the oldest row that is due has waited for the shard's Sweeper.
func (d *Data) expiryAge() time.Duration {
	p, now := d.arrears.progress.Load(), d.Time()
	if p == nil {
		return 0
	}
	return time.Duration(now-min(p.oldest, now)) * time.Millisecond
}

// expiryAge returns the greatest age among all shards.
func (r *registry) expiryAge() (age time.Duration) {
	for _, d := range r.intactData() {
		age = max(age, d.expiryAge())
	}
	return age
}

// measureExpiry must be called once a second. It updates the shard's debt, and returns the size of its backlog.
func (d *Data) measureExpiry() (bytes int64) {
	a := &d.arrears
	s := sweepSecond{written: a.written.Swap(0), writtenBytes: a.writtenBytes.Swap(0), named: a.named.Swap(0), refiled: a.refiled.Swap(0)}
	if p := a.progress.Load(); p != nil && d.expiryAge() >= lateAfter {
		s.backlog, s.overflowed = p.backlog, p.overflowed
		a.debt.add(s)
		bytes = p.size(d, d.Time())
	} else {
		a.debt = expiryDebt{}
	}
	a.writeRate.Store(int64(a.debt.writeRate()))
	return bytes
}

// sweepSecond is what happened in a second in which a shard had a backlog.
type sweepSecond struct {
	written, writtenBytes int64 // the expiries that clients wrote, and the size of their batches
	named, refiled        int64 // the rows that sweeps named, and those of them that were filed again
	backlog               int64 // see window
	overflowed            bool
}

// expiryDebt decides how urgent a backlog is. It has no clock. The zero value is no backlog.
type expiryDebt struct {
	rows     int64   // how many more rows were written than removed
	base     int64   // the size of the backlog when that debt began
	rate     float64 // the rows that sweeps name in a second
	rowBytes float64 // the bytes that clients write for each expiry
	urgent   int     // for how many seconds in a row expiry has not paused
	last     sweepSecond
}

func (e *expiryDebt) add(s sweepSecond) {
	if e.rate == 0 {
		e.rate = float64(s.named)
	}
	e.rate = max(e.rate+(float64(s.named)-e.rate)/rateSeconds, minSweepRate)
	if e.rows == 0 {
		e.base = s.backlog
	}
	e.rows = max(e.rows+s.written+s.refiled-s.named, 0)
	if s.written > 0 {
		e.rowBytes = float64(s.writtenBytes) / float64(s.written)
	}
	e.last = s
	e.urgent++
	if e.urgency() < 1 {
		e.urgent = 0
	}
}

// seconds returns how long sweeps would need for the debt. Writes may share their rows, or be due much later, so they
// count only if the backlog has grown as well.
func (e *expiryDebt) seconds() float64 {
	if e.last.backlog <= e.base {
		return 0
	}
	return float64(e.rows) / e.rate
}

// urgency returns by how much expiry should shorten its pauses, from 0 to 1.
func (e *expiryDebt) urgency() float64 { return min(e.seconds()/urgentSeconds, 1) }

// writeRate returns the bytes per second of writes with a TTL that the shard can take, or 0 if there is no limit. Writes slow down
// last: sweeps first get faster without their pauses, and with a larger window.
func (e *expiryDebt) writeRate() float64 {
	if e.seconds() < slowSeconds || e.urgent < 2*rateSeconds || !e.last.overflowed {
		return 0
	}
	return e.rate * e.rowBytes * max(slowSeconds/e.seconds(), minWriteShare)
}

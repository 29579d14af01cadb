package fsm

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
)

// The simplest sweeper would empty the write buffer, read the expiry rows that are due, and name them all.
// This one copies such rows from the buffer instead (expiry_buffered.go). And it holds back rows whose period has
// begun before their expiry, because only a real expiry must be punctual. If it is behind, it names rows in the order
// of their pairs on disk (expiry_window.go). See docs/decisions/expiry.md.

const (
	// refileEvery, in ms, is how often rows with a distant expiry are filed again.
	refileEvery = 4000
	// maxHeld, in ms, is how far away an expiry may be for its row to wait in memory instead.
	maxHeld = 2 * refileEvery
	// heldShare is the fraction of a shard's write buffer that held and copied rows may take in addition. So may its window.
	heldShare = 4
	// heldRowBytes is the memory of a held row without its key.
	heldRowBytes = 64
	// smallRoundRows take about half a millisecond to apply.
	smallRoundRows = 250
	// rowsPerWrite is how many more rows a round may name for each expiry that was written during the last one.
	rowsPerWrite = 3
	// rowsPerGather is how many rows one call adds to a window, so that the caller can pause.
	rowsPerGather = 8192
	// maxRoundBytes limits the memory of a round.
	maxRoundBytes = 8 << 20
	// maxExpireBytes is the size of its keys at which a command is full, like a client's.
	maxExpireBytes = 256 << 10
)

// expiryActivity is what the apply goroutine tells the shard's Sweeper, once the rows can be read.
type expiryActivity struct {
	firstDue  atomic.Uint64 // the earliest time of the rows that were filed since the Sweeper last took it
	written   atomic.Int64  // the number of expiries that clients have written since the last round
	lastDue   atomic.Uint64 // no row of the shard is due later
	deletions atomic.Int64  // the pairs that clients have deleted since the last search for orphans
	removed   atomic.Bool   // a pair was deleted or has expired since then
	dropped   atomic.Bool   // a bucket was dropped since then
	distant   atomic.Bool   // rows that the search would read have changed since then, so the buffer may have some
}

// note records the changes of a batch that has been written at a time of the shard.
func (a *expiryActivity) note(b *rowBatch, now uint64) {
	if b.commands.LastDue > now+maxHeld {
		a.distant.Store(true)
	}
	if b.commands.LastDue > 0 {
		a.written.Add(int64(b.commands.Expiries))
		a.lowerDue(b.commands.FirstDue)
		a.lastDue.Store(max(a.lastDue.Load(), b.commands.LastDue))
	}
	if b.deletedPairs > 0 {
		a.deletions.Add(int64(b.deletedPairs - b.expiredPairs))
		a.removed.Store(true)
	}
	if len(b.dropped) > 0 {
		a.dropped.Store(true)
	}
}

// restart describes a state that has just been loaded, whose first row is due at the given time.
func (a *expiryActivity) restart(due uint64) {
	a.firstDue.Store(due)
	if due != NoEnd {
		a.lastDue.Store(NoEnd)
	}
}

func (a *expiryActivity) lowerDue(due uint64) {
	for old := a.firstDue.Load(); due < old && !a.firstDue.CompareAndSwap(old, due); {
		old = a.firstDue.Load()
	}
}

// Sweeper finds the expiry rows that a shard's leader should name in its commands. A shard has one at a time, which only
// one goroutine may use. It names each row once, so replace it if one of its commands may not have been applied.
type Sweeper struct {
	SmallRounds bool // keeps the waits of other calls short; rounds still grow with the writes

	d            *Data
	next         layout.ExpiryRow // the first row in Pebble that it has not read; due is NoEnd if there is none
	buffered     bufferedRows
	held         heldRows
	heldBytes    int
	window       window
	orphans      orphanSearch
	searchWaits  bool // the last round has skipped the search for orphans
	behind       bool // the last round has left work for the next one
	backlogShare float64
}

// NewSweeper returns a Sweeper that begins with the shard's first row.
func (d *Data) NewSweeper() *Sweeper {
	d.activity.lowerDue(d.Due())
	d.activity.dropped.Store(true) // earlier leaders and programs may have left orphans
	d.activity.distant.Store(true)
	return &Sweeper{d: d, next: layout.ExpiryRow{Due: NoEnd}}
}

// firstDeadline returns when the next row needs attention, or NoEnd if the shard has no rows.
func (s *Sweeper) firstDeadline() uint64 {
	first := min(s.window.firstDue(), s.next.Due, s.buffered.firstDue(), s.d.activity.firstDue.Load())
	if len(s.held) > 0 {
		return min(first, s.held[0].until)
	}
	return first
}

// hasExpiries reports whether the shard may have pairs that will expire.
func (s *Sweeper) hasExpiries() bool { return s.firstDeadline() != NoEnd }

// Due reports whether Next has something to do at a time of the shard.
func (s *Sweeper) Due(now uint64) bool {
	return s.firstDeadline() <= now || s.hasExpiries() && s.orphans.due(&s.d.activity, now)
}

// Next returns the commands of one round, which may be applied in any order. There may be none, even though more is due.
// Their size exceeds maxBytes by one row at most.
func (s *Sweeper) Next(ctx context.Context, now uint64, maxBytes int) ([][]byte, error) {
	r := &sweepRound{maxRows: apply.MaxExpireRows, maxBytes: max(min(maxBytes, maxRoundBytes), 1)}
	if s.SmallRounds {
		r.maxRows = smallRoundRows
	}
	written := s.d.activity.written.Load()
	forWrites := rowsPerWrite * int(written)
	if s.behind {
		r.maxRows += forWrites
	}
	s.backlogShare = 1
	defer s.reportProgress(now)
	if !s.window.sorted {
		if err := s.gather(now, r.maxRows); err != nil || !s.window.sorted {
			return nil, err
		}
	}
	s.d.activity.written.Add(-written)
	s.window.fill(r, s.d.state.Area())
	due := len(r.rows)
	// Rows that are due go first, but never twice in a row.
	s.searchWaits = due > 0 && !s.searchWaits
	if !r.full() && !s.searchWaits && s.hasExpiries() && s.orphans.due(&s.d.activity, now) {
		if err := s.orphans.step(ctx, s.d, now, r); err != nil {
			return nil, err
		}
	}
	sortByBucket(r.rows[due:])
	read, err := s.d.readForApply(ctx, r.rows, now, s.readLimit(forWrites))
	if err != nil {
		return nil, err
	}
	n := read.rows // the other pairs are too much for one round
	s.window.drop(min(n, due))
	for _, f := range r.rows[max(n, due):] {
		s.hold(f, now)
	}
	s.behind = s.firstDeadline() <= now || s.orphans.running && s.orphans.rich
	s.d.arrears.noteRound(n, read.refiled)
	if !read.waited { // a pause lets the window grow, which saves reads
		s.backlogShare -= float64(min(forWrites, n)) / float64(max(n, 1))
	}
	sortByBucket(r.rows[:n])
	return expireCommands(r.rows[:n]), nil
}

// gather adds rows that are due to the window. It sorts the window once that is full or has them all.
func (s *Sweeper) gather(now uint64, roundRows int) error {
	w, maxBytes := &s.window, s.d.store.bufferShare()/heldShare
	lastRow := len(w.rows) + max(rowsPerGather, roundRows)
	overflows := func() bool {
		return w.bytes >= maxBytes && len(w.rows) >= roundRows || w.bytes >= max(maxBytes, maxRoundBytes)
	}
	full := func() bool { return overflows() || len(w.rows) >= lastRow }
	for len(s.held) > 0 && s.held[0].until <= now && !full() {
		f := s.held[0]
		heap.Pop(&s.held)
		s.heldBytes -= heldRowBytes + len(f.Key)
		w.add(f.ExpiryRow, f.until)
	}
	if err := s.readDue(now, full); err != nil {
		return err
	}
	if overflows() || !full() {
		w.overflowed, w.backlog = overflows(), s.remaining(now).size(s.d, now)
		w.sort()
	}
	return nil
}

// readLimit returns how long a round may read pairs, or 0 for no limit.
func (s *Sweeper) readLimit(forWrites int) time.Duration {
	if !s.SmallRounds || !s.d.store.cfg.Budget.Protecting() {
		return 0
	}
	return min(briefRead+time.Duration(forWrites)*readPerRow, maxBriefRead)
}

// BacklogShare returns the fraction of the last round for which a pause is useful. The rest only kept up with new writes,
// and did not wait for the disk.
func (s *Sweeper) BacklogShare() float64 { return s.backlogShare }

// readDue reads rows that are due, and holds them or adds them to the window until that is full.
func (s *Sweeper) readDue(now uint64, full func() bool) (err error) {
	maxBytes := s.d.store.bufferShare() / heldShare
	if err := s.noticeNewRows(now, maxBytes-s.heldBytes); err != nil {
		return err
	}
	take := func(f layout.ExpiryRow) bool {
		switch {
		case f.Due > now || full():
			return false
		case f.Expiry <= now || s.heldBytes+s.buffered.bytes > maxBytes:
			s.window.add(f, f.Due)
		case f.Expiry <= now+maxHeld:
			s.hold(f, f.Expiry)
		default:
			s.hold(f, now-now%refileEvery+refileEvery)
		}
		return true
	}
	if s.next.Due <= now {
		s.next, err = s.d.readExpiries(s.next, func(f layout.ExpiryRow) bool {
			reached, found := s.buffered.takeUpTo(&f, take)
			return reached && (found || take(f))
		})
	}
	if s.next.Due > now { // otherwise the next round continues with both
		s.buffered.takeUpTo(&layout.ExpiryRow{Due: now + 1}, take)
	}
	return err
}

// noticeNewRows makes the Sweeper read the rows that were filed since its last copy of the buffer, once the first is due.
func (s *Sweeper) noticeNewRows(now uint64, maxBytes int) error {
	if s.d.activity.firstDue.Load() > now {
		return nil
	}
	// Rows that are filed after the swap lower the time again. All others are in Pebble, or in the new copy.
	if due := s.d.activity.firstDue.Swap(NoEnd); due <= s.next.Due {
		s.next = layout.ExpiryRow{Due: due}
	}
	if unread := s.buffered.rows; len(unread) > 0 && compareRows(&unread[0], &s.next) < 0 {
		s.next = unread[0]
	}
	return s.buffered.refresh(s.d, s.next, now, maxBytes)
}

func (s *Sweeper) hold(f layout.ExpiryRow, until uint64) {
	s.heldBytes += heldRowBytes + len(f.Key)
	heap.Push(&s.held, heldRow{f, until})
}

// sweepRound collects the rows for the commands of one round.
type sweepRound struct {
	rows              []layout.ExpiryRow
	bytes             int
	maxRows, maxBytes int
}

func (r *sweepRound) add(f layout.ExpiryRow) {
	r.rows = append(r.rows, f)
	r.bytes += heldRowBytes + len(f.Key)
}

func (r *sweepRound) full() bool { return len(r.rows) >= r.maxRows || r.bytes >= r.maxBytes }

// readExpiries passes the shard's expiry rows in Pebble to take, from a position on, until it refuses one. It returns where to
// continue, which is due at NoEnd after the last row. It also stops after many rows of other shards.
func (d *Data) readExpiries(from layout.ExpiryRow, take func(layout.ExpiryRow) bool) (next layout.ExpiryRow, err error) {
	if err := d.store.acquire(); err != nil {
		return from, err
	}
	defer d.store.release()
	it, a, err := d.iterate(expiriesFrom(d.state.Area(), from.Due))
	if err != nil {
		return from, err
	}
	defer func() { err = cmp.Or(err, it.Close()) }() // includes the iterator's own error
	foreign := 0
	for it.SeekGE(layout.ExpiryKey(a.Keyspace, from.Due, from.Bucket, from.Key)); it.Valid(); it.Next() {
		f, err := layout.DecodeExpiry(it.Key(), it.Value())
		if err != nil {
			return from, err
		}
		owned := a.Owns(f.Bucket, f.Key)
		if !owned && foreign < apply.MaxForeign {
			foreign++
			continue
		}
		f.Key = bytes.Clone(f.Key)
		if !owned || !take(f) {
			return f, nil
		}
		foreign = 0
	}
	return layout.ExpiryRow{Due: NoEnd}, nil
}

// expireCommands divides rows into commands.
func expireCommands(rows []layout.ExpiryRow) (commands [][]byte) {
	for len(rows) > 0 {
		n, keyBytes := 0, 0
		for ; n < min(len(rows), apply.MaxExpireRows) && keyBytes < maxExpireBytes; n++ {
			keyBytes += len(rows[n].Key)
		}
		commands = append(commands, apply.AppendExpire(make([]byte, 0, keyBytes+8*n), rows[:n]))
		rows = rows[n:]
	}
	return commands
}

// sortByBucket groups rows by bucket, and puts those of each bucket into their own order on disk.
func sortByBucket(rows []layout.ExpiryRow) {
	slices.SortFunc(rows, func(a, b layout.ExpiryRow) int {
		if order := cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Due, b.Due)); order != 0 {
			return order
		}
		return bytes.Compare(a.Key, b.Key)
	})
}

// heldRow is a row that the Sweeper names at a later time.
type heldRow struct {
	layout.ExpiryRow
	until uint64
}

// heldRows is a heap whose first row has the earliest time.
type heldRows []heldRow

func (h *heldRows) Len() int           { return len(*h) }
func (h *heldRows) Less(i, j int) bool { return (*h)[i].until < (*h)[j].until }
func (h *heldRows) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *heldRows) Push(row any)       { *h = append(*h, row.(heldRow)) }

// Pop returns nil, which saves an allocation: callers read the first row beforehand.
func (h *heldRows) Pop() any {
	*h = slices.Delete(*h, len(*h)-1, len(*h))
	return nil
}

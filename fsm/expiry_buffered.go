package fsm

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/shardmem"
)

// The write buffer has no order, and emptying it for a sweep would send pairs to Pebble that are about to be overwritten or
// to expire. So a Sweeper copies the buffered expiry rows that are due soon, sorts them, and merges them with Pebble's.

// maxCopies is how often a Sweeper searches the same buffer before it empties it. Searching costs far less than
// moving, but very short TTLs would repeat it many times a second.
const maxCopies = 16

// bufferedRows is a Sweeper's copy of expiry rows in the write buffer.
type bufferedRows struct {
	rows  []layout.ExpiryRow // the unread ones, in order; the expiry of a deleted row is NoEnd
	bytes int                // their memory

	epoch  shardmem.Epoch // identifies the buffer that was last searched
	copies int            // how often it was searched
}

// compareRows orders expiry rows as Pebble does.
func compareRows(a, b *layout.ExpiryRow) int {
	if a.Due != b.Due {
		return cmp.Compare(a.Due, b.Due)
	}
	return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), bytes.Compare(a.Key, b.Key))
}

// firstDue returns when the first unread row is due, or NoEnd.
func (b *bufferedRows) firstDue() uint64 {
	if len(b.rows) == 0 {
		return NoEnd
	}
	return b.rows[0].Due
}

// refresh replaces the copy with the buffered rows from a position on that are due within maxHeld. If that is too
// expensive, it moves all rows to Pebble instead.
func (b *bufferedRows) refresh(d *Data, from layout.ExpiryRow, now uint64, maxBytes int) error {
	if epoch := d.memory.Epoch(); epoch != b.epoch {
		b.epoch, b.copies = epoch, 0
	}
	b.rows, b.bytes = nil, 0
	b.copies++
	if b.copies > maxCopies || !b.copy(d, from, now+maxHeld, maxBytes) {
		b.rows, b.bytes = nil, 0
		return d.Drain()
	}
	// A row can be in both tables of the buffer. Naming it too early is harmless, so the earlier expiry counts.
	slices.SortFunc(b.rows, func(x, y layout.ExpiryRow) int {
		if order := compareRows(&x, &y); order != 0 {
			return order
		}
		return cmp.Compare(x.Expiry, y.Expiry)
	})
	return nil
}

// copy collects the rows from a position until a time, and reports whether it has them all.
func (b *bufferedRows) copy(d *Data, from layout.ExpiryRow, until uint64, maxBytes int) bool {
	later := uint64(NoEnd)
	complete := d.memory.EachBuffered(func(key, value []byte) {
		if !layout.IsExpiry(key) || b.bytes > maxBytes {
			return
		}
		f := layout.ExpiryRowOf(key, value, NoEnd)
		switch {
		case f.Due > until && value != nil:
			later = min(later, f.Due)
		case f.Due <= until && compareRows(&f, &from) >= 0:
			f.Key = bytes.Clone(f.Key)
			b.rows = append(b.rows, f)
			b.bytes += heldRowBytes + len(f.Key)
		}
	})
	d.activity.lowerDue(later) // so that a later copy has those rows
	return complete && b.bytes <= maxBytes
}

// takeUpTo passes the unread rows to take, up to and including a position, and skips the deleted ones. It reports whether
// it has reached that position, and whether it had a row there.
func (b *bufferedRows) takeUpTo(end *layout.ExpiryRow, take func(layout.ExpiryRow) bool) (reached, found bool) {
	for len(b.rows) > 0 && compareRows(&b.rows[0], end) <= 0 {
		f := b.rows[0]
		if f.Expiry != NoEnd && !take(f) {
			return false, false
		}
		for len(b.rows) > 0 && compareRows(&b.rows[0], &f) == 0 {
			b.rows[0] = layout.ExpiryRow{}
			b.rows = b.rows[1:]
			b.bytes -= heldRowBytes + len(f.Key)
		}
		found = compareRows(&f, end) == 0
	}
	if len(b.rows) == 0 {
		b.rows = nil
	}
	return true, found
}

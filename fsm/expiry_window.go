package fsm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Every replica looks up the pair of each row that a sweep names. Expiry rows are sorted by time and pairs by hash, so
// that would cost one random read for each pair that is not in memory. Instead, a Sweeper gathers the rows that are due in
// a window, and names them in the order of their pairs. The further it is behind, the more pairs share a read.

const (
	// rowsPerRead keeps iterators short-lived. One that outlasts a flush keeps the old memtables, which Pebble subtracts
	// from the block cache. On a small node that leaves none, so each remaining lookup loads all filters again.
	rowsPerRead = 128
	// Beside a service, a small round reads pairs only for briefRead, plus readPerRow for each row that new writes add, up
	// to maxBriefRead. Followers repeat those reads while they apply the round, and so delay their shard's clients.
	briefRead, readPerRow, maxBriefRead = 2 * time.Millisecond, 5 * time.Microsecond, 20 * time.Millisecond
	// rowsPerBriefRead then replaces rowsPerRead. They are read in parallel, and a sync of the journal may queue behind them.
	rowsPerBriefRead = 16
	// rowsPerCloseRead and closeReadBytes replace both for pairs that are close together.
	rowsPerCloseRead, closeReadBytes = apply.MaxExpireRows, 1 << 20
)

// window has the rows that the next rounds name. It first grows, and is then sorted and emptied.
type window struct {
	rows   []windowRow
	bytes  int    // their memory
	size   int64  // their stored size
	oldest uint64 // when the first of them became due
	sorted bool

	// These describe the moment at which it was last sorted.
	overflowed bool  // more rows were due than it could take
	backlog    int64 // the size of all rows that were due
}

type windowRow struct {
	layout.ExpiryRow
	hash uint64
}

func (w *window) add(f layout.ExpiryRow, due uint64) {
	w.oldest = min(w.firstDue(), due)
	w.rows = append(w.rows, windowRow{f, sharding.Hash(f.Bucket, f.Key)})
	w.count(&f, 1)
}

func (w *window) count(f *layout.ExpiryRow, sign int) {
	w.bytes += sign * (heldRowBytes + len(f.Key))
	w.size += int64(sign * f.Size())
}

// firstDue returns a time before which none of the rows was due, or NoEnd.
func (w *window) firstDue() uint64 {
	if len(w.rows) == 0 {
		return NoEnd
	}
	return w.oldest
}

func (w *window) sort() {
	slices.SortFunc(w.rows, func(a, b windowRow) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.hash, b.hash))
	})
	w.sorted = true
}

// fill copies the first rows to a round. It discards those that the shard has lost in a split.
func (w *window) fill(r *sweepRound, a *layout.Area) {
	foreign := func(f windowRow) bool { return !a.Owned.Contains(sharding.SlotOf(f.hash)) }
	for len(w.rows) > 0 && foreign(w.rows[0]) {
		w.drop(1)
	}
	for _, f := range w.rows {
		if r.full() || foreign(f) {
			return
		}
		r.add(f.ExpiryRow)
	}
}

// drop removes the first rows.
func (w *window) drop(n int) {
	for i := range w.rows[:n] {
		w.count(&w.rows[i].ExpiryRow, -1)
	}
	clear(w.rows[:n])
	w.rows = w.rows[n:]
	if len(w.rows) == 0 {
		w.rows, w.sorted = nil, false
	}
}

// roundRead is the result of readForApply.
type roundRead struct {
	rows    int  // how many of the rows the round may name
	refiled int  // how many of those will be filed again
	waited  bool // it has waited for the disk
}

// readForApply reads the pairs of a round. If some had to come from Pebble, it keeps their heads for Apply, which would
// otherwise read them again. As for the value cache, they are current unless the buffer has a newer row or its epoch has changed.
func (d *Data) readForApply(ctx context.Context, rows []layout.ExpiryRow, now uint64, limit time.Duration) (r roundRead, err error) {
	stats := &d.store.readStats
	epoch, misses, waits := d.memory.Epoch(), stats.misses.Load(), stats.disk.Waits.Load()
	found := make([]struct{ stamp, expiry uint64 }, len(rows))
	r.rows, err = d.readPairsOf(ctx, rows, kv.MaxTouchedBytes, limit, func(i int, p Pair) {
		found[i].stamp, found[i].expiry = p.Stamp(), layout.StoredExpiry(&p)
		if p.End > now && p.End == rows[i].Expiry {
			r.refiled++
		}
	})
	misses = stats.misses.Load() - misses
	r.waited = misses > 0 && stats.disk.Waits.Load()-waits >= minSlowSeeks
	if err != nil || misses == 0 {
		return r, err
	}
	heads := make(map[string][]byte, r.rows)
	for i, p := range found[:r.rows] {
		if p.stamp != 0 {
			head := make([]byte, layout.HeadBytes(p.expiry))
			layout.PutHead(head, p.stamp, p.expiry)
			heads[string(layout.PairKey(d.keyspace(), rows[i].Bucket, rows[i].Key))] = head
		}
	}
	d.memory.RememberHeads(epoch, heads)
	return r, nil
}

// readPairsOf visits the pairs of the first rows, including expired ones, as far as their values are within maxBytes, and
// until a time limit unless that is 0. It returns the number of these rows. The pairs of dropped buckets are missing.
func (d *Data) readPairsOf(ctx context.Context, rows []layout.ExpiryRow, maxBytes int, limit time.Duration, visit func(i int, p Pair)) (n int, err error) {
	total, step, began := 0, rowsPerRead, time.Now()
	if limit > 0 {
		step = rowsPerBriefRead
	}
	examined, loaded := 0, 0 // the rows that prefetchRows has seen, and those whose blocks it has loaded
	for n < len(rows) && (n == 0 || n < loaded || limit == 0 || time.Since(began) < limit) {
		if n >= examined {
			next := apply.SameBucket(rows[n:min(n+rowsPerCloseRead, len(rows))])
			loaded = n + d.prefetchRows(next)
			examined = n + cmp.Or(loaded-n, len(next))
		}
		run := rows[n:min(n+step, examined)]
		if n < loaded {
			run = rows[n:min(n+rowsPerRead, loaded)]
		}
		end := n + len(run)
		err := d.measure(ctx, Read{Bucket: run[0].Bucket, noCaching: true}, apply.KeysOf(run), &total, maxBytes, func(p Pair) {
			visit(n, p)
			n++
		})
		if errors.Is(err, errMeasured) {
			break
		}
		if err != nil && !errors.Is(err, kv.ErrNoSuchStore) {
			return 0, err
		}
		for ; n < end; n++ {
			visit(n, Pair{})
		}
	}
	return n, nil
}

// prefetchRows loads the pairs of the first rows of one bucket, if they are in order and close together. It returns how many.
func (d *Data) prefetchRows(rows []layout.ExpiryRow) int {
	if len(rows) < minCloseKeys || d.store.acquire() != nil {
		return 0
	}
	defer d.store.release()
	keys := d.unknownKeys(rows[0].Bucket, apply.KeysOf(rows))
	if !slices.IsSortedFunc(keys, bytes.Compare) {
		return 0
	}
	return int(d.store.prefetchClose(keys, closeReadBytes) * float64(len(rows)))
}

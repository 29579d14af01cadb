package fsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/sharding"
)

// A pair may have an expiry in the shard's time. From the first entry whose time has reached it,
// nobody sees the pair. So all replicas agree at each position, the clocks of the machines do not
// matter, and an expired pair never comes back.
//
// Expired pairs are removed by sweeps: entries that the leader proposes when one is due, and
// which also advance the shard's time. To find the pairs, a sweep uses a row that is stored for
// each expiry written. When a pair is written again, the old row stays, because a read for each
// write would cost more than everything else; the sweep drops that row when it is due.
//
// A pair whose expiry is extended again and again must not leave a row each time. So time is
// divided into periods of 1/16 to 1/8 of the pair's TTL, and the row is filed at the beginning of
// the period in which the pair expires: writes with an expiry in the same period share a row. When
// the period begins, the sweep files the row again, at the expiry itself.
//
// From kv.ExpireVersion on, the leader finds the rows (sweeper.go) and names them in its command (expire.go). In
// older formats, each replica searches for them (Data.sweep).
//
// The shards of a keyspace share these rows, and each one skips those of other shards. It starts at the
// time up to which it has found none of its own left, so it passes the others' once. What a sweep removes
// depends only on the shard's own rows, so it is the same on all replicas.

const (
	// NoEnd is what Due returns if no pair has an expiry.
	NoEnd = math.MaxUint64
	// shortPeriod, in ms, is the period below which a row is filed at the expiry itself.
	shortPeriod = 128
	// maxForeign is how many expiries of other shards a shard skips while it looks for its own next one.
	maxForeign = 10_000
)

// Due returns a time, in ms of the shard's time, before which no row is due. Only commands of kv.KindSweep advance it.
func (d *Data) Due() uint64 { return d.due.Load() }

// expiryAfter returns the expiry of a pair that is written now; 0 if it has none. Times are whole
// milliseconds, and the entry may have been proposed up to a millisecond after its own time, so 1
// is added.
func (d *Data) expiryAfter(ttl time.Duration) uint64 {
	if ttl == 0 {
		return 0
	}
	return d.rec.Time + uint64(ttl.Milliseconds()) + 1
}

// TimeLeft returns the remaining TTL, in ms, of a pair at a given time of its shard; 0 if the pair
// has no expiry.
func TimeLeft(now, expiry uint64) uint64 {
	if expiry == 0 {
		return 0
	}
	now++ // as expiryAfter does
	return max(expiry, now+1) - now
}

// putExpiry stores the expiry of a pair that is written now, for sweeps.
func (d *Data) putExpiry(b *rowBatch, bucket uint64, key []byte, expiry uint64) error {
	b.expiries++
	return d.fileExpiry(b, bucket, key, expiry, periodBefore(expiry, expiry-d.rec.Time, sharding.Hash(bucket, key)))
}

// periodBefore returns the beginning of the period that an expiry is in, for a pair whose TTL is
// ttl. The periods of different keys have the same length but different beginnings, so that they do
// not all begin at once.
func periodBefore(expiry, ttl, hash uint64) uint64 {
	period := uint64(1) << bits.Len64(ttl/16)
	if period < shortPeriod {
		return expiry
	}
	return expiry - (expiry-hash)%period
}

func (d *Data) fileExpiry(b *rowBatch, bucket uint64, key []byte, expiry, due uint64) error {
	d.nextDue = min(d.nextDue, due)
	b.firstDue, b.lastDue = min(cmp.Or(b.firstDue, NoEnd), due), max(b.lastDue, due)
	op := b.SetDeferred(layout.ExpiryKeyBytes+len(key), layout.ExpiryBytes)
	layout.AppendExpiryKey(op.Key[:0], d.keyspace(), due, bucket, key)
	binary.BigEndian.PutUint64(op.Value, expiry)
	return b.finish(op, true)
}

// sweep removes expired pairs: those of the first rows that are due.
func (d *Data) sweep(b *rowBatch, e *Entry) (r Result, err error) {
	body := e.body()
	rows := body.U32()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if d.nextDue > d.rec.Time {
		return Result{}, nil
	}
	a := d.area.Load()
	it, err := b.NewIter(expiriesFrom(a, d.nextDue))
	if err != nil {
		return Result{}, err
	}
	defer func() { err = cmp.Or(err, it.Close()) }() // includes the iterator's own error
	d.nextDue = NoEnd
	for it.First(); it.Valid(); it.Next() {
		f, err := layout.DecodeExpiry(it.Key(), it.Value())
		if err != nil {
			return Result{}, err
		}
		if f.Due > d.rec.Time || rows == 0 {
			break
		}
		if !a.Owns(f.Bucket, f.Key) {
			continue
		}
		rows--
		if err := d.sweepRow(b, &f); err != nil {
			return Result{}, err
		}
		if err := b.Delete(it.Key(), nil); err != nil {
			return Result{}, err
		}
	}
	due, err := ownDue(it, a)
	d.nextDue = min(d.nextDue, due) // a smaller value belongs to a row that was filed again
	return r, err
}

// sweepRow removes the pair of an expiry that is due, or files the expiry again. If the pair has
// another expiry by now, that one has its own row.
func (d *Data) sweepRow(b *rowBatch, f *layout.ExpiryRow) error {
	at := d.pairKey(f.Bucket, f.Key)
	var p Pair
	err := d.store.lookupPair(b, at, func(stored []byte) (err error) {
		if stored != nil {
			p, err = layout.SplitPair(stored)
			p.Value = nil // it belongs to Pebble
		}
		return err
	})
	switch {
	case err != nil || !p.Found() || p.End != f.Expiry:
		return err
	case layout.ExpiredBy(&p, d.rec.Time):
		d.noteDeletedExpiries(f.Size())
		return b.expire(at)
	default:
		return d.fileExpiry(b, f.Bucket, f.Key, f.Expiry, f.Expiry)
	}
}

// ownDue returns when the next expiry of an area is due, from the iterator's position on. Shards of a keyspace share
// its expiries. After many of other shards, ownDue returns the time of the next one: a sweep then continues there.
func ownDue(it *pebble.Iterator, a *layout.Area) (uint64, error) {
	for foreign := 0; it.Valid(); it.Next() {
		f, err := layout.DecodeExpiry(it.Key(), it.Value())
		if err != nil || foreign == maxForeign || a.Owns(f.Bucket, f.Key) {
			return f.Due, err
		}
		foreign++
	}
	return NoEnd, nil
}

// firstDue returns when the first sweep of an area is due.
func firstDue(from pebble.Reader, a *layout.Area) (uint64, error) {
	it, err := from.NewIter(expiriesFrom(a, 0))
	if err != nil {
		return 0, err
	}
	it.First()
	due, err := ownDue(it, a)
	if err := cmp.Or(err, it.Close()); err != nil { // includes the iterator's own error
		return 0, fmt.Errorf("fsm: the expiries of keyspace %d: %w", a.Keyspace, err)
	}
	return due, nil
}

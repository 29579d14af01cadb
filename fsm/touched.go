package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/kv"
)

// The size of a command does not tell how long it takes: one that checks, deletes or increments a pair, or sets
// its TTL, reads the stored value, which may have 8 MiB. A replica cannot refuse such an entry, because replicas
// of other versions apply it. So the leader measures the values first, and proposes only what is within
// kv.MaxTouchedBytes. It does so outside the apply goroutine, and loads the values into its cache on the way.
//
// Writes that are in the log but not applied yet are not measured. They can add only the bytes that they carry.

// maxSweptKeyBytes limits the keys of a sweep, each of which it writes up to three times.
const maxSweptKeyBytes = 1 << 20

// errMeasured ends a read that has exceeded kv.MaxTouchedBytes.
var errMeasured = errors.New("enough was measured")

// TouchedBytes returns the size of the stored values that applying clients' commands would read now. It returns
// kv.ErrTooLarge if that exceeds kv.MaxTouchedBytes. It leaves out commands that read one value at most, don't
// write it again, and have an entry of their own.
func (d *Data) TouchedBytes(ctx context.Context, commands [][]byte) (int, error) {
	var keys map[uint64][]string // by bucket
	for _, command := range commands {
		if kind := kv.KindOf(command); kind != kv.KindChange && kind != kv.KindIncrement {
			continue
		}
		w, err := kv.DecodeWrite(command)
		if err != nil {
			continue // applying it reads nothing
		}
		for key, _, ok := w.Next(); ok; key, _, ok = w.Next() {
			if !touchesMuch(&w) {
				continue
			}
			if keys == nil {
				keys = make(map[uint64][]string)
			}
			keys[w.Bucket] = append(keys[w.Bucket], string(key))
		}
	}
	total := 0
	for bucket, keys := range keys {
		switch _, err := d.measure(ctx, bucket, keys, &total); {
		case errors.Is(err, errMeasured):
			return 0, fmt.Errorf("%w: the keys to check, delete or give a TTL have more than %d bytes of stored values, which is the limit of one change",
				kv.ErrTooLarge, kv.MaxTouchedBytes)
		case errors.Is(err, ErrNotOwner), errors.Is(err, kv.ErrNoSuchStore): // applying refuses the command before it reads
		case err != nil:
			return 0, fmt.Errorf("%w: %w", kv.ErrUnavailable, err)
		}
	}
	return total, nil
}

// touchesMuch reports whether TouchedBytes counts the current key of an increment or a change.
func touchesMuch(w *kv.Write) bool {
	if w.Kind == kv.KindIncrement || w.Do == kv.ChangeTTL {
		return true
	}
	return w.Count > 1 && (w.Swaps || w.Do == kv.ChangeDelete || w.TTL == kv.KeepTTL)
}

// measure adds the sizes of stored values, including expired ones, to total. It returns errMeasured at the first
// key that takes total beyond kv.MaxTouchedBytes, and the number of keys before it.
func (d *Data) measure(ctx context.Context, bucket uint64, keys []string, total *int) (measured int, err error) {
	for {
		q := Read{Bucket: bucket, Parts: []Part{{d, keys[measured:]}}, expiredToo: true}
		err := q.Get(ctx, 0, func(_ int, p Pair) error {
			*total += len(p.Value)
			if *total > kv.MaxTouchedBytes {
				return errMeasured
			}
			measured++
			return ctx.Err()
		})
		if !errors.Is(err, ErrReadLimit) {
			return measured, err
		}
	}
}

// SweepRows returns how many rows a sweep at the given time should examine: those that are due, as far as they
// and their values are within the limits. It is at least 1 and at most maxRows.
func (d *Data) SweepRows(ctx context.Context, now uint64, maxRows int) (int, error) {
	due, err := d.dueExpiries(now, maxRows)
	if err != nil {
		return 0, err
	}
	// The rows of several buckets are interleaved. Reading them one run at a time keeps their order.
	rows, total := 0, 0
	for rows < len(due) {
		bucket, keys := due[rows].bucket, []string(nil)
		for i := rows; i < len(due) && due[i].bucket == bucket; i++ {
			keys = append(keys, string(due[i].key))
		}
		switch measured, err := d.measure(ctx, bucket, keys, &total); {
		case errors.Is(err, errMeasured):
			return rows + measured, nil
		case err != nil && !errors.Is(err, kv.ErrNoSuchStore): // a dropped bucket has no values
			return 0, err
		}
		rows += len(keys)
	}
	return max(rows, 1), nil
}

// dueExpiries returns the shard's first expiry rows that are due at a time.
func (d *Data) dueExpiries(now uint64, maxRows int) (due []filedExpiry, err error) {
	if err := d.store.acquire(); err != nil {
		return nil, err
	}
	defer d.store.release()
	if err := d.drain(); err != nil {
		return nil, err
	}
	it, a, err := d.iterate(d.area.Load().expiries(d.Due()))
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, it.Close()) }() // includes the iterator's own error
	keyBytes := 0
	for it.First(); it.Valid() && len(due) < maxRows && keyBytes < maxSweptKeyBytes; it.Next() {
		f, err := decodeFiled(it.Key(), it.Value())
		if err != nil || f.due > now {
			return due, err
		}
		if a.owns(f.bucket, f.key) {
			f.key = append([]byte(nil), f.key...)
			due = append(due, f)
			keyBytes += len(f.key)
		}
	}
	return due, nil
}

// SessionBytes returns the size of the rows in which the shard remembers its clients.
func (d *Data) SessionBytes() int { return int(d.sessionBytes.Load()) }

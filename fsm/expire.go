package fsm

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// appendExpire appends a command that examines expiry rows, whether they are due or not. Any list is
// harmless, because each replica decides by its own pairs. Rows of the same bucket should be adjacent.
//
//	expire  any number of (bucket u64 · count varint · count × (due varint · key bytes))
func appendExpire(dst []byte, rows []layout.ExpiryRow) []byte {
	dst = kv.AppendHeader(dst, kv.KindExpire)
	for len(rows) > 0 {
		run := sameBucket(rows)
		dst = binary.BigEndian.AppendUint64(dst, run[0].Bucket)
		dst = binary.AppendUvarint(dst, uint64(len(run)))
		for i := range run {
			dst = kv.AppendBytes(binary.AppendUvarint(dst, run[i].Due), run[i].Key)
		}
		rows = rows[len(run):]
	}
	return dst
}

// sameBucket returns the first rows, as far as they belong to one bucket.
func sameBucket(rows []layout.ExpiryRow) []layout.ExpiryRow {
	n := 1
	for n < len(rows) && rows[n].Bucket == rows[0].Bucket {
		n++
	}
	return rows[:n]
}

func keysOfRows(rows []layout.ExpiryRow) []string {
	keys := make([]string, len(rows))
	for i := range rows {
		keys[i] = string(rows[i].Key)
	}
	return keys
}

// decodeExpire returns the rows that a command names, without their expiries.
func decodeExpire(body *kv.Decoder) (rows []layout.ExpiryRow, err error) {
	for body.Err() == nil && body.Left() > 0 {
		bucket, count := body.U64(), body.Count(2)
		if bucket == 0 || len(rows)+count > maxExpireRows {
			body.Fail("%d rows and bucket %d, want at most %d rows and a bucket above 0", len(rows)+count, bucket, maxExpireRows)
			break
		}
		rows = slices.Grow(rows, count)
		for range count {
			rows = append(rows, layout.ExpiryRow{Bucket: bucket, Due: body.Uvarint(), Key: body.Bytes()})
		}
	}
	return rows, body.Finish()
}

// maxExpireRows is the most rows that a command may name. They take a few milliseconds, for which writes wait.
// Replicas refuse more, so the number is part of the format.
const maxExpireRows = 1000

func (d *Data) expire(b *rowBatch, e *Entry) (Result, error) {
	rows, err := decodeExpire(e.body())
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	starts := make([][]byte, 0, len(rows))
	for len(starts) < len(rows) {
		run := sameBucket(rows[len(starts):])
		starts = append(starts, d.rowStarts(run[0].Bucket, keysOfRows(run))...)
	}
	filed := ownRowReader{d: d}
	defer filed.close()
	a, garbage := d.area.Load(), 0
	for i := range rows {
		f := &rows[i]
		if !d.rec.Owns || !a.Owns(f.Bucket, f.Key) { // the shard has split since the leader read the row
			continue
		}
		expired := b.expiredPairs
		if err := d.expireRow(b, f, starts[i], &filed); err != nil {
			return Result{}, err
		}
		if f.Due > d.rec.Time || b.expiredPairs > expired { // other rows are replaced, like overwritten pairs
			garbage += f.Size()
		}
	}
	d.noteDeletedExpiries(garbage)
	return Result{}, nil
}

// expireRow deletes an expiry row. It removes the row's pair if that has expired, and files the row again if the pair still needs it.
func (d *Data) expireRow(b *rowBatch, f *layout.ExpiryRow, start []byte, filed *ownRowReader) error {
	at, row := d.pairKey(f.Bucket, f.Key), layout.ExpiryKey(d.keyspace(), f.Due, f.Bucket, f.Key)
	expiry, err := d.expiryOf(b, at, start)
	if err != nil {
		return err
	}
	needed := false
	// A write may have stored another expiry in the row since the leader read it.
	if expiry > d.rec.Time && mayBeFiledAt(expiry, f.Due, sharding.Hash(f.Bucket, f.Key)) {
		stored, err := filed.get(b, row)
		if err != nil {
			return err
		}
		needed = len(stored) == layout.ExpiryBytes && binary.BigEndian.Uint64(stored) == expiry
	}
	switch err := b.Delete(row, nil); {
	case err != nil:
		return err
	case needed:
		return d.fileExpiry(b, f.Bucket, f.Key, expiry, expiry)
	case expiry != 0 && expiry <= d.rec.Time:
		return b.expire(at)
	default:
		return nil
	}
}

// expiryOf returns the expiry of a pair, even if that has passed; 0 if the pair is missing or has none.
func (d *Data) expiryOf(b *rowBatch, at, start []byte) (uint64, error) {
	if d.isDropped(layout.BucketOf(at)) { // the value cache may still have its pairs
		return 0, nil
	}
	p, err := d.pairAfter(b, at, start, false)
	return p.End, err
}

// mayBeFiledAt reports whether periodBefore returns due for an expiry and some TTL. It saves reading the rows of
// TTLs that have been extended. Periods are powers of two, and begin where time minus hash is a multiple of them.
func mayBeFiledAt(expiry, due, hash uint64) bool {
	return due <= expiry && bits.Len64(expiry-due) <= bits.TrailingZeros64(due-hash)
}

package fsm

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// appendExpire appends a command that examines expiry rows, whether they are due or not. Any list is
// harmless, because each replica decides by its own pairs. Rows of the same bucket should be adjacent.
//
//	expire  any number of (bucket u64 · count varint · count × (due varint · key bytes))
func appendExpire(dst []byte, rows []filedExpiry) []byte {
	dst = kv.AppendHeader(dst, kv.KindExpire)
	for len(rows) > 0 {
		run := sameBucket(rows)
		dst = binary.BigEndian.AppendUint64(dst, run[0].bucket)
		dst = binary.AppendUvarint(dst, uint64(len(run)))
		for i := range run {
			dst = kv.AppendBytes(binary.AppendUvarint(dst, run[i].due), run[i].key)
		}
		rows = rows[len(run):]
	}
	return dst
}

// sameBucket returns the first rows, as far as they belong to one bucket.
func sameBucket(rows []filedExpiry) []filedExpiry {
	n := 1
	for n < len(rows) && rows[n].bucket == rows[0].bucket {
		n++
	}
	return rows[:n]
}

func keysOfRows(rows []filedExpiry) []string {
	keys := make([]string, len(rows))
	for i := range rows {
		keys[i] = string(rows[i].key)
	}
	return keys
}

// decodeExpire returns the rows that a command names, without their expiries.
func decodeExpire(body *kv.Decoder) (rows []filedExpiry, err error) {
	for body.Err() == nil && body.Left() > 0 {
		bucket, count := body.U64(), body.Count(2)
		if bucket == 0 || len(rows)+count > maxExpireRows {
			body.Fail("%d rows and bucket %d, want at most %d rows and a bucket above 0", len(rows)+count, bucket, maxExpireRows)
			break
		}
		rows = slices.Grow(rows, count)
		for range count {
			rows = append(rows, filedExpiry{bucket: bucket, due: body.Uvarint(), key: body.Bytes()})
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
		starts = append(starts, d.rowStarts(run[0].bucket, keysOfRows(run))...)
	}
	filed := ownRowReader{d: d}
	defer filed.close()
	a, garbage := d.area.Load(), 0
	for i := range rows {
		f := &rows[i]
		if !d.rec.owns || !a.owns(f.bucket, f.key) { // the shard has split since the leader read the row
			continue
		}
		expired := b.expiredPairs
		if err := d.expireRow(b, f, starts[i], &filed); err != nil {
			return Result{}, err
		}
		if f.due > d.rec.time || b.expiredPairs > expired { // other rows are replaced, like overwritten pairs
			garbage += f.size()
		}
	}
	d.noteDeletedExpiries(garbage)
	return Result{}, nil
}

// expireRow deletes an expiry row. It removes the row's pair if that has expired, and files the row again if the pair still needs it.
func (d *Data) expireRow(b *rowBatch, f *filedExpiry, start []byte, filed *ownRowReader) error {
	at, row := d.pairKey(f.bucket, f.key), expiryKey(d.keyspace(), f.due, f.bucket, f.key)
	expiry, err := d.expiryOf(b, at, start)
	if err != nil {
		return err
	}
	needed := false
	// A write may have stored another expiry in the row since the leader read it.
	if expiry > d.rec.time && mayBeFiledAt(expiry, f.due, sharding.Hash(f.bucket, f.key)) {
		stored, err := filed.get(b, row)
		if err != nil {
			return err
		}
		needed = len(stored) == expiryBytes && binary.BigEndian.Uint64(stored) == expiry
	}
	switch err := b.Delete(row, nil); {
	case err != nil:
		return err
	case needed:
		return d.fileExpiry(b, f.bucket, f.key, expiry, expiry)
	case expiry != 0 && expiry <= d.rec.time:
		return b.expire(at)
	default:
		return nil
	}
}

// expiryOf returns the expiry of a pair, even if that has passed; 0 if the pair is missing or has none.
func (d *Data) expiryOf(b *rowBatch, at, start []byte) (uint64, error) {
	if d.isDropped(keyspaceBucketOf(at).bucket) { // the value cache may still have its pairs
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

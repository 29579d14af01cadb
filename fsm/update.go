package fsm

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/keyresult"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
)

// The commands in this file read a pair before they write it.

// maxNumber is the maximum length of a 64-bit number in decimal.
const maxNumber = len("-9223372036854775808")

// increment adds to a number, which must be in canonical decimal form. An existing pair keeps its expiry.
func (d *Data) increment(b *rowBatch, e *Entry, w *kv.Write) (Result, error) {
	key, _, _ := w.Next()
	at := d.pairKey(w.Bucket, key)
	old, err := d.readPair(b, at, true)
	if err != nil {
		return Result{}, err
	}
	r, err := d.addTo(b, e, w, key, at, old)
	switch r.Status {
	case keyresult.Mismatch:
		return Result{Err: fmt.Errorf("%w: a value of %d bytes is not a decimal number of 64 bits", kv.ErrInvalid, len(old.Value))}, nil
	case keyresult.Overflow:
		return Result{Err: fmt.Errorf("%w: %s and %d overflow 64 bits", kv.ErrInvalid, old.Value, w.Delta)}, nil
	default:
		return Result{Value: r.Value}, err
	}
}

// addTo adds w.Delta to the pair old, which has the disk key at.
func (d *Data) addTo(b *rowBatch, e *Entry, w *kv.Write, key, at []byte, old Pair) (_ keyresult.Result, err error) {
	var n int64
	var digits [maxNumber]byte
	if old.Found() {
		if len(old.Value) <= maxNumber {
			n, err = strconv.ParseInt(string(old.Value), 10, 64)
		}
		if err != nil || !bytes.Equal(strconv.AppendInt(digits[:0], n, 10), old.Value) {
			return keyresult.Result{Status: keyresult.Mismatch}, nil
		}
	}
	if w.Delta > 0 && n > math.MaxInt64-w.Delta || w.Delta < 0 && n < math.MinInt64-w.Delta {
		return keyresult.Result{Status: keyresult.Overflow}, nil
	}
	n += w.Delta
	expiry := layout.StoredExpiry(&old)
	if !old.Found() && w.TTL != 0 {
		expiry = d.expiryAfter(w.TTL)
		if err := d.putExpiry(b, w.Bucket, key, expiry); err != nil {
			return keyresult.Result{}, err
		}
	}
	err = setPair(b, at, numbering.Version(w.Bucket, e.Index), expiry, strconv.AppendInt(digits[:0], n, 10))
	return keyresult.Result{Status: keyresult.Written, Value: uint64(n)}, err
}

func (d *Data) swap(b *rowBatch, e *Entry, w *kv.Write) (Result, error) {
	key, value, _ := w.Next()
	at := d.pairKey(w.Bucket, key)
	if conflict, err := d.expect(b, at, w.Version); conflict.Err != nil || err != nil {
		return conflict, err
	}
	version := numbering.Version(w.Bucket, e.Index)
	return Result{Value: version}, setPair(b, at, version, 0, value)
}

// expect returns kv.ErrConflict and the current version if the pair at a disk key does not have the
// version want.
func (d *Data) expect(b *rowBatch, at []byte, want uint64) (Result, error) {
	p, err := d.readPair(b, at, false)
	if err != nil || p.Version == want || p.Stamp() == want { // released clients take a stamp for the version
		return Result{}, err
	}
	return Result{Value: p.Version, Err: fmt.Errorf("%w: the key has version %d, want %d", kv.ErrConflict, p.Version, want)}, nil
}

// pairKey returns the disk key of a pair.
func (d *Data) pairKey(bucket uint64, key []byte) []byte {
	return layout.PairKey(d.keyspace(), bucket, key)
}

// setPair writes a pair. The caller must also store a new expiry (putExpiry).
func setPair(b *rowBatch, at []byte, stamp, expiry uint64, value []byte) error {
	head := layout.HeadBytes(expiry)
	op := b.SetDeferred(len(at), head+len(value))
	copy(op.Key, at)
	layout.PutHead(op.Value, stamp, expiry)
	copy(op.Value[head:], value)
	return b.finish(op, true)
}

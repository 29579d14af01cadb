package apply

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/keyresult"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The commands in this file read a pair before they write it.

// maxNumber is the maximum length of a 64-bit number in decimal.
const maxNumber = len("-9223372036854775808")

// increment adds to a number, which must be in canonical decimal form. An existing pair keeps its expiry.
func (st *State) increment(b *Batch, e *Entry, w *codec.Write) (Result, error) {
	key, _, _ := w.Next()
	at := st.borrowPairKey(w.Bucket, sharding.Hash(w.Bucket, key), key)
	old, err := st.readPair(b, at, true)
	if err != nil {
		return Result{}, err
	}
	r, err := st.addTo(b, e, w, at, old)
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
func (st *State) addTo(b *Batch, e *Entry, w *codec.Write, at []byte, old layout.Pair) (_ keyresult.Result, err error) {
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
		expiry = st.expiryAfter(w)
		if err := st.putExpiry(b, w.Bucket, at, expiry); err != nil {
			return keyresult.Result{}, err
		}
	}
	err = SetPair(b.Rows, at, numbering.Version(w.Bucket, e.Index), expiry, strconv.AppendInt(digits[:0], n, 10))
	return keyresult.Result{Status: keyresult.Written, Value: uint64(n)}, err
}

func (st *State) swap(b *Batch, e *Entry, w *codec.Write) (Result, error) {
	key, value, _ := w.Next()
	at := st.borrowPairKey(w.Bucket, sharding.Hash(w.Bucket, key), key)
	if conflict, err := st.expect(b, at, w.Version); conflict.Err != nil || err != nil {
		return conflict, err
	}
	version := numbering.Version(w.Bucket, e.Index)
	return Result{Value: version}, SetPair(b.Rows, at, version, 0, value)
}

// expect returns kv.ErrConflict and the current version if the pair at a disk key does not have the
// version want.
func (st *State) expect(b *Batch, at []byte, want uint64) (Result, error) {
	p, err := st.readPair(b, at, false)
	if err != nil || p.Version == want || p.Stamp() == want { // clients of 0.4.0 and older take a stamp for the version
		return Result{}, err
	}
	return Result{Value: p.Version, Err: fmt.Errorf("%w: the key has version %d, want %d", kv.ErrConflict, p.Version, want)}, nil
}

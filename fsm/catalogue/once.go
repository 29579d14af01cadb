package catalogue

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The catalogue has no sessions. To apply a change of a bucket once, it stores the result under a
// hash of the command and the request's token. It has no clock either, so the hashes form a ring,
// and each new result evicts the oldest.

// MaxResults is how many results the catalogue keeps: enough for 200 changes a second during the
// five minutes in which a request may be repeated.
const MaxResults = 1 << 16

// AppendOnce appends a command that applies another one, which creates a bucket or sets one of its
// options. Copies with the same token change nothing, and get the first Result.
//
//	once  token u64 · command
func AppendOnce(dst []byte, token uint64, command []byte) []byte {
	return append(binary.BigEndian.AppendUint64(codec.AppendHeader(dst, codec.KindOnce), token), command...)
}

func (s *State) once(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	token, command := body.U64(), body.Rest()
	kind, inner, err := codec.Header(command)
	if err = errors.Join(body.Err(), err); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	switch kind {
	case codec.KindCreateBucket, codec.KindMakeBucket, codec.KindMakeOrdered, codec.KindOrderBucket, codec.KindSetQuota:
	default:
		return Result{Err: fmt.Errorf("%w: command kind %d with a token", kv.ErrInvalid, kind)}, nil
	}
	hash := sha256.Sum256(AppendOnce(nil, token, command))
	row, err := pebblerow.Get(b, resultKey(hash[:]))
	if err != nil {
		return Result{}, err
	}
	if row != nil {
		d := codec.NewDecoder(row)
		first := Result{Err: kv.Code(d.U8()).Err(""), Value: d.U64()}
		return first, d.Finish()
	}
	result, err := s.Apply(b, s.index, kind, inner)
	// Every copy of an invalid command is invalid too, and a command that found the catalogue busy is sent again.
	if err != nil || errors.Is(result.Err, kv.ErrInvalid) || errors.Is(result.Err, kv.ErrBusy) {
		return result, err
	}
	return result, storeResult(b, hash[:], result)
}

func resultKey(hash []byte) []byte { return metaKey(tagResult, string(hash)) }

// storeResult stores a result in the next position of the ring.
func storeResult(b *pebble.Batch, hash []byte, result Result) error {
	nextKey := metaKey(tagResultRing, "")
	row, err := pebblerow.Get(b, nextKey)
	if err != nil {
		return err
	}
	var position uint64
	if row != nil {
		d := codec.NewDecoder(row)
		position = d.U64()
		if err := d.Finish(); err != nil {
			return fmt.Errorf("fsm: the position of the next result: %w", err)
		}
	}
	ringKey := layout.NumberedKey(sharding.Meta, tagResultRing, position)
	oldest, err := pebblerow.Get(b, ringKey)
	if err == nil && oldest != nil {
		err = b.Delete(resultKey(oldest), nil)
	}
	return errors.Join(
		err,
		b.Set(resultKey(hash), binary.BigEndian.AppendUint64([]byte{byte(kv.CodeOf(result.Err))}, result.Value), nil),
		b.Set(ringKey, hash, nil),
		b.Set(nextKey, binary.BigEndian.AppendUint64(nil, (position+1)%MaxResults), nil),
	)
}

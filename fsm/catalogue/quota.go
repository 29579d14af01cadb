package catalogue

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The row of a quota is named by the bucket's id (u64), and contains the bytes (u64).
func quotaKey(bucket uint64) []byte { return layout.NumberedKey(sharding.Meta, tagQuota, bucket) }

// Quotas returns the quotas of the buckets that have one, in bytes by id.
func Quotas(from pebble.Reader) (map[uint64]int64, error) {
	quotas := make(map[uint64]int64)
	err := walkRows(from, tagQuota, func(id string, row []byte) error {
		if len(id) != 8 || len(row) != 8 {
			return fmt.Errorf("the row of a quota has a name of %d bytes and a value of %d, want 8 each", len(id), len(row))
		}
		quotas[binary.BigEndian.Uint64([]byte(id))] = int64(binary.BigEndian.Uint64(row))
		return nil
	})
	return quotas, err
}

// AppendSetQuota appends the command that sets a bucket's quota; 0 removes it. The Result has the bucket's id. The
// command returns kv.ErrNoSuchStore if the name does not exist. A quota ends with its bucket.
//
//	set-quota  name string · bytes u64
func AppendSetQuota(dst []byte, name string, bytes int64) []byte {
	return binary.BigEndian.AppendUint64(codec.AppendString(codec.AppendHeader(dst, codec.KindSetQuota), name), uint64(bytes))
}

func (s *State) setQuota(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	name, bytes := body.String(), int64(body.U64())
	if err := checkName(body, name); err != nil {
		return Result{Err: err}, nil
	}
	id, ok, err := BucketID(b, name)
	switch {
	case err != nil:
		return Result{}, err
	case !ok:
		return Result{Err: fmt.Errorf("%w: %q", kv.ErrNoSuchStore, name)}, nil
	case bytes < 0:
		return Result{Err: fmt.Errorf("%w: a quota of %d bytes, want a positive number, or 0 for none", kv.ErrInvalid, bytes)}, nil
	}
	if err := s.noteBucket(b, name, id); err != nil {
		return Result{}, err
	}
	if bytes == 0 {
		return Result{Value: id}, b.Delete(quotaKey(id), nil)
	}
	return Result{Value: id}, b.Set(quotaKey(id), binary.BigEndian.AppendUint64(nil, uint64(bytes)), nil)
}

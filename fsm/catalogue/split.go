package catalogue

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// What the catalogue records about a split: that it begins, and that the child works (see
// sharding.Map.WithReserved).

// AppendReserve appends the command that starts a split: the slots of a shard from first on are reserved
// for a new shard. It fails with kv.ErrConflict as for AppendMove, and with kv.ErrInvalid if the shard
// cannot be split or the cluster has an older format version than codec.SplitsVersion.
//
//	reserve  epoch u64 · shard u32 · first slot u16
func AppendReserve(dst []byte, epoch uint64, shard sharding.Shard, first uint16) []byte {
	return binary.BigEndian.AppendUint16(appendAt(dst, codec.KindReserve, epoch, shard), first)
}

func (s *State) reserve(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	if s.Map == nil || s.Version < codec.SplitsVersion {
		return Result{Err: fmt.Errorf("%w: a split before the cluster has format version %d", kv.ErrInvalid, codec.SplitsVersion)}, nil
	}
	pending, err := PendingSwitch(b)
	if err != nil {
		return Result{}, err
	}
	if pending.Renames != nil { // the child might begin without the fences
		return Result{Err: pending.Busy()}, nil
	}
	return s.changeMap(b, body, shardChange(func(m *sharding.Map, shard sharding.Shard, body *codec.Decoder) (*sharding.Map, error) {
		return m.WithReserved(shard, body.U16())
	}))
}

// AppendPublish appends the command that completes a split: the new shard appears in the map, and drops
// the deleted buckets that its parent has not dropped. splitIndex is the index of the entry in the
// parent's log with which the new shard began. The command fails with kv.ErrConflict as for
// AppendMove, and with kv.ErrInvalid if the shard is not splitting.
//
//	publish  epoch u64 · shard u32 · split index u64
func AppendPublish(dst []byte, epoch uint64, shard sharding.Shard, splitIndex uint64) []byte {
	return binary.BigEndian.AppendUint64(appendAt(dst, codec.KindPublish, epoch, shard), splitIndex)
}

func (s *State) publishChild(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	if s.Map == nil {
		return Result{Err: fmt.Errorf("%w: a split before the cluster was founded", kv.ErrInvalid)}, nil
	}
	parent := s.Map.Splitting() // not nil if the command succeeds
	r, err := s.changeMap(b, body, shardChange(func(m *sharding.Map, shard sharding.Shard, body *codec.Decoder) (*sharding.Map, error) {
		return m.WithPublished(shard, body.U64())
	}))
	if err != nil || r.Err != nil {
		return r, err
	}
	dropping, err := AllDropping(b)
	if err != nil {
		return Result{}, err
	}
	for _, d := range dropping {
		if !slices.Contains(d.Shards, parent.Shard) {
			continue // the child inherited this
		}
		d.Shards = append(d.Shards, parent.Child) // the highest number
		if err := b.Set(droppingKey(d.Bucket), d.append(nil), nil); err != nil {
			return Result{}, err
		}
	}
	return r, nil
}

package catalogue

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// AppendRegroup appends the command that makes the cluster place its shards in copysets (sharding.Map.WithCopysets).
// It can be repeated. It fails with kv.ErrInvalid before format version kv.CopysetsVersion.
//
//	regroup  (nothing)
func AppendRegroup(dst []byte) []byte { return kv.AppendHeader(dst, kv.KindRegroup) }

func (s *State) regroup(b *pebble.Batch, body *kv.Decoder) (Result, error) {
	if s.Map == nil || s.Version < kv.CopysetsVersion {
		return Result{Err: fmt.Errorf("%w: copysets before the cluster has format version %d", kv.ErrInvalid, kv.CopysetsVersion)}, nil
	}
	return s.changeMap(b, body, func(m *sharding.Map, _ *kv.Decoder) (*sharding.Map, error) {
		return m.WithCopysets()
	})
}

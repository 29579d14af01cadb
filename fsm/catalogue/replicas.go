package catalogue

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// AppendReplicas appends the command that sets the number of replicas of each data shard. It can be repeated. It fails
// with kv.ErrInvalid if the cluster has fewer nodes that are not leaving, and before format version codec.ReplicasVersion.
//
//	replicas  count u8
func AppendReplicas(dst []byte, count uint8) []byte {
	return append(codec.AppendHeader(dst, codec.KindReplicas), count)
}

func (s *State) setReplicas(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	if s.Map == nil || s.Version < codec.ReplicasVersion {
		return Result{Err: fmt.Errorf("%w: the number of replicas is fixed before format version %d", kv.ErrInvalid, codec.ReplicasVersion)}, nil
	}
	return s.changeMap(b, body, func(m *sharding.Map, d *codec.Decoder) (*sharding.Map, error) {
		count, nodes := int(d.U8()), len(m.Active())
		switch {
		case count > nodes:
			return nil, fmt.Errorf("%d replicas need as many nodes, but the cluster has %d", count, nodes)
		case count == m.Replicas:
			return m, nil
		}
		return m.WithReplicas(count)
	})
}

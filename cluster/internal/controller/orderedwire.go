package controller

import (
	"encoding/binary"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/sharding"
)

// maxOrders limits the decisions in one request, each of which may become a log entry.
const maxOrders = 256

// appendOrderRequest encodes the request of peer.MethodOrder:
//
//	version u8 · shard u32 · count varint · count × order (fsm.Order)
func appendOrderRequest(s sharding.Shard, orders []fsm.Order) []byte {
	b := binary.AppendUvarint(binary.BigEndian.AppendUint32([]byte{peer.WireVersion}, uint32(s)), uint64(len(orders)))
	for _, o := range orders {
		b = o.Append(b)
	}
	return b
}

// DecodeOrderRequest decodes the request of peer.MethodOrder.
func DecodeOrderRequest(b []byte) (s sharding.Shard, orders []fsm.Order, err error) {
	d := peer.NewDecoder(b)
	s, n := sharding.Shard(d.U32()), d.Count(fsm.OrderBytes)
	if n > maxOrders {
		d.Fail("%d ordered buckets, at most %d are allowed", n, maxOrders)
	}
	for ; n > 0 && d.Err() == nil; n-- {
		orders = append(orders, fsm.DecodeOrder(d))
	}
	return s, orders, d.Finish()
}

// AppendIndexed encodes the answer to peer.MethodIndexed: the shards whose replicas on the node have the
// bucket's complete index.
//
//	version u8 · count varint · count × shard u32
func AppendIndexed(shards []sharding.Shard) []byte {
	return peer.AppendShards([]byte{peer.WireVersion}, shards)
}

func decodeIndexed(answer []byte, err error) ([]sharding.Shard, error) {
	if err != nil {
		return nil, err
	}
	d := peer.NewDecoder(answer)
	shards := peer.DecodeShards(d)
	return shards, d.Finish()
}

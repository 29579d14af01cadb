package peer

import (
	"context"
	"encoding/binary"

	"github.com/manykv/manykv/sharding"
)

// Entry returns a node's copy of a log entry, as raftlog encodes it. The request is:
//
//	version u8 · shard u32 · index u64
func (n *Nodes) Entry(ctx context.Context, node sharding.NodeID, s sharding.Shard, index uint64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*CallTimeout)
	defer cancel()
	request := binary.BigEndian.AppendUint32([]byte{WireVersion}, uint32(s))
	return n.Call(ctx, node, MethodEntry, binary.BigEndian.AppendUint64(request, index))
}

// DecodeEntryRequest reads a request of Entry.
func DecodeEntryRequest(b []byte) (s sharding.Shard, index uint64, err error) {
	d := NewDecoder(b)
	s, index = sharding.Shard(d.U32()), d.U64()
	return s, index, d.Finish()
}

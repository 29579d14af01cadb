package peer

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
)

// ReplicaStatus asks a node for the status of its replica of a shard.
func (n *Nodes) ReplicaStatus(
	ctx context.Context, node sharding.NodeID, s sharding.Shard,
) (coordinator.ShardStatus, error) {
	status, err := DecodeStatus(n.Call(ctx, node, wire.MethodStatus, nil))
	if err != nil {
		return coordinator.ShardStatus{}, err
	}
	for i := range status.Shards {
		if status.Shards[i].Shard == s {
			return status.Shards[i], nil
		}
	}
	return coordinator.ShardStatus{}, fmt.Errorf("node %s has no replica of shard %d", node, s)
}

// VerifyReplica makes a node read the whole state of its replica of a shard from the disk. An older
// node can only read it through its caches.
func (n *Nodes) VerifyReplica(ctx context.Context, node sharding.NodeID, s sharding.Shard) error {
	request := wire.AppendShardRequest(nil, s)
	_, known, err := n.CallNewer(ctx, node, MethodVerify, request)
	if !known {
		_, err = n.Call(ctx, node, wire.MethodHash, request)
	}
	return err
}

package cluster

import (
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/cluster/internal/requests"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// localReplicas presents the node's replicas to the packages above them, whose tests replace them with fakes.
type localReplicas struct {
	*replica.Set
	limits *kv.Limits
}

// Serving returns the replica of a shard, or nil if the node has none that serves.
func (l localReplicas) Serving(s sharding.Shard) requests.Replica {
	if r := l.Get(s); r != nil && r.Can().Serve {
		return r
	}
	return nil
}

package cluster

import (
	"context"

	"github.com/manykv/manykv/cluster/internal/controller"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/cluster/internal/requests"
	"github.com/manykv/manykv/fsm"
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

// Meta returns the replica of the meta group, or nil if the node has none.
func (l localReplicas) Meta() controller.Replica {
	if r := l.Get(sharding.Meta); r != nil {
		return waitingReplica{r}
	}
	return nil
}

// HasPairs reports whether one of the node's replicas has pairs of a bucket.
func (l localReplicas) HasPairs(ctx context.Context, bucket uint64) bool {
	for _, r := range l.All() {
		if r.Data() == nil || !r.Can().Serve {
			continue
		}
		if filled, err := l.shardHasPairs(ctx, r.Data(), bucket); err == nil && filled {
			return true
		}
	}
	return false
}

func (l localReplicas) shardHasPairs(ctx context.Context, shard *fsm.Data, bucket uint64) (bool, error) {
	page, err := shard.List(ctx, &fsm.Listing{Bucket: bucket, MaxKeys: 1, MaxBytes: l.limits.AnswerBytes})
	return len(page.Keys) > 0, err
}

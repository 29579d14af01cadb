package coordinator

import (
	"context"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestLeaderReadsNeverFallBackOnFollowers(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := f.withoutNode(t, f.leader(1)).Reading(kv.Leader, nil).GetMany(ctx, testBucket, []string{"a"})
		checkClass(t, "a read whose leader is unreachable", err, kv.ErrUnavailable)
	})
}

// While a shard splits, its leader reroutes the child's keys. It may only be a follower of the child.
func TestLeaderReadsAreReroutedToLeaders(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		f.beginSplit()
		_, err := f.coordinator(kv.Limits{}).Reading(kv.Leader, nil).GetMany(ctx, testBucket, someKeys(20))
		testkit.Must(t, err)
		if len(f.rerouting) == 0 {
			t.Error("no request was rerouted")
		}
		for _, s := range f.seenBy("") {
			if s.q.AnyReplica || s.q.Nearby {
				t.Errorf("%s was allowed to serve the read as a follower", s.node)
			}
		}
	})
}

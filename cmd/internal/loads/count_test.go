package loads

import (
	"context"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
)

type observed struct {
	bytes int64
	hits  uint64
}

func (o observed) BucketSize(context.Context, string) (kv.BucketSize, error) {
	return kv.BucketSize{Bytes: o.bytes}, nil
}

func (o observed) Status(context.Context) ([]client.Status, error) {
	return []client.Status{{Node: "down"}, {Status: &coordinator.NodeStatus{Cache: coordinator.CacheStatus{RecentHits: o.hits}}}}, nil
}

func TestOnlyLargeBucketsBesideAServiceAreNotCounted(t *testing.T) {
	for o, want := range map[observed]bool{{1 << 30, 1e6}: true, {1 << 30, 100}: false, {1 << 20, 1e6}: false} {
		if got := countDisturbs(t.Context(), o, "b"); got != want {
			t.Errorf("%+v: got %v, want %v", o, got, want)
		}
	}
}

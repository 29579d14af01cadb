package coordinator

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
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

// While a shard splits, its leader relays the child's keys. It may only be a follower of the child.
func TestLeaderReadsAreRelayedToLeaders(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		f.beginSplit()
		_, err := f.coordinator(kv.Limits{}).Reading(kv.Leader, nil).GetMany(ctx, testBucket, someKeys(20))
		testkit.Must(t, err)
		if len(f.relaying) == 0 {
			t.Error("no request was relayed")
		}
		for _, s := range f.seenBy("") {
			if s.q.AnyReplica || s.q.Nearby {
				t.Errorf("%s was allowed to serve the read as a follower", s.node)
			}
		}
	})
}

func TestLeaderReadsThroughAnOlderNodeAreLinearizable(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		f.data["a"], f.data["b"] = "1", "2"
		node := &between{f: f, nodes: []*Coordinator{f.node("n1", kv.Limits{})}}
		var levels []kv.Level
		older := func(ctx context.Context, method byte, request []byte) ([]byte, error) {
			level := kv.Linearizable
			if method == wire.MethodRead || method == wire.MethodList {
				level = kv.Level(request[1])
			}
			levels = append(levels, level)
			if level > kv.Stale {
				return nil, &transport.RemoteError{Code: transport.CodeMalformed}
			}
			return node.call(ctx, method, request)
		}
		reads := f.coordinator(kv.Limits{}).Through(older).Reading(kv.Leader, nil)
		value, _, _, err := reads.GetVersion(ctx, testBucket, "a")
		testkit.Must(t, err)
		page, err := reads.ListFiltered(ctx, testBucket, 0, Filter{Prefix: "b"})
		testkit.Must(t, err)
		if string(value) != "1" || !slices.Equal(page.Keys, []string{"b"}) {
			t.Errorf("read %q and listed %q, want 1 and b", value, page.Keys)
		}
		if want := []kv.Level{kv.Leader, kv.Linearizable, kv.Leader, kv.Linearizable}; !slices.Equal(levels, want) {
			t.Errorf("asked for %v, want %v", levels, want)
		}
	})
}

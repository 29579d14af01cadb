package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// TestFollow checks that a node is notified of the keys that change in a bucket, without their
// values, while leaders change and a node is down.
func TestFollow(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		id, err := c.Nodes[0].Coordinator().OpenBucket(t.Context(), "files")
		testkit.Must(t, err)
		var mu sync.Mutex
		keys := make(map[string]bool)
		missed := 0
		shards := 0
		valued := false
		ended := make(chan error, 1)
		go func() {
			ended <- c.Nodes[0].Coordinator().Follow(context.Background(), id, nil, func(n watch.ShardEvents) {
				mu.Lock()
				defer mu.Unlock()
				shards = n.Shards
				if n.Missed {
					missed++
				}
				for _, e := range n.Events {
					keys[e.Key] = true
					if e.Kind == kv.EventDelete {
						delete(keys, e.Key)
					}
					valued = valued || e.Version != 0 || len(e.Value) > 0
				}
			})
		}()
		same := func(when string, want map[string]bool) {
			t.Helper()
			testkit.Eventually(t, func() string {
				mu.Lock()
				defer mu.Unlock()
				if missed == shards && shards > 0 && maps.Equal(keys, want) && !valued {
					return ""
				}
				return fmt.Sprintf("%s: %d keys are known, want %d; of %d shards %d were missed; there were values: %v", when, len(keys), len(want), shards, missed, valued)
			})
		}
		same("at first", nil)
		want := make(map[string]bool)
		write := func(round string) {
			t.Helper()
			pairs := somePairs(100, round)
			for i := range pairs {
				pairs[i].Key = round + pairs[i].Key
			}
			testkit.Must(t, b.SetMany(t.Context(), pairs))
			testkit.Must(t, b.Delete(t.Context(), pairs[0].Key))
			for _, p := range pairs[1:] {
				want[p.Key] = true
			}
		}
		write("all nodes")
		same("after writes", want)
		c.Stop(2)
		write("a node is down")
		same("without a node", want)
		c.Start(2)
		write("and back")
		same("with the node", want)
		testkit.Must(t, cl.DeleteBucket(t.Context(), "files"))
		select {
		case err := <-ended:
			if !errors.Is(err, kv.ErrNoSuchStore) {
				t.Errorf("after the bucket was deleted: %v", err)
			}
		case <-time.After(testkit.Limit):
			t.Error("nobody is told that the bucket was deleted")
		}
	})
}

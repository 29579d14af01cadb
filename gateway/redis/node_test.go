package redis_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/pki"
)

// startTime is far longer than a node needs, even on a busy machine.
const startTime = testkit.Limit

// node starts a cluster of one node and returns a store on it.
func node(t testing.TB) redis.Store { return nodeWithFormat(t, kv.NewestVersion) }

func nodeWithFormat(t testing.TB, version int) redis.Store {
	t.Helper()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, "certs", name) }
	testkit.Must(t, pki.NewCA(file(""), "test"))
	testkit.Must(t, pki.IssueNode(file(""), "n1", nil))
	n, err := cluster.Open(cluster.Config{
		DataDir: filepath.Join(dir, "data"), Listen: "127.0.0.1:0", BootstrapExpect: 1, ClusterVersion: version,
		CAFile: file("ca.crt"), CertFile: file("n1.crt"), KeyFile: file("n1.key"), GossipKeyFile: file("gossip.key"),
	})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, n.Close(context.Background())) })
	for until := time.Now().Add(startTime); ; time.Sleep(10 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), startTime)
		err := n.Ready(ctx) // notifications would begin without shards that have no leader yet
		cancel()
		if err == nil {
			return redis.Over(n.Coordinator(), kv.Linearizable)
		}
		if time.Now().After(until) {
			t.Fatalf("the node does not serve: %v", err)
		}
	}
}

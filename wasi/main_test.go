package wasi

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/pki"
)

func TestMain(m *testing.M) {
	// memberlist's Shutdown does not wait for a probe in progress, which ends with its
	// time-out.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// startCluster runs nodes in this process, on loopback, and connects to them.
func startCluster(t testing.TB, nodes int) *client.Client {
	t.Helper()
	dir := t.TempDir()
	certs := filepath.Join(dir, "certs")
	testkit.Must(t, pki.NewCA(certs, "test"))
	testkit.Must(t, pki.IssueClient(certs, "client"))
	addrs, err := freeport.Addrs(nodes)
	testkit.Must(t, err)
	for i, addr := range addrs {
		name := fmt.Sprintf("n%d", i+1)
		testkit.Must(t, pki.IssueNode(certs, name, nil))
		n, err := cluster.Open(cluster.Config{
			Name: name, DataDir: filepath.Join(dir, name), Listen: addr, Join: addrs, BootstrapExpect: nodes,
			CAFile: filepath.Join(certs, "ca.crt"), GossipKeyFile: filepath.Join(certs, "gossip.key"),
			CertFile: filepath.Join(certs, name+".crt"), KeyFile: filepath.Join(certs, name+".key"),
		})
		testkit.Must(t, err)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			testkit.Must(t, n.Close(ctx))
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{
		Addrs: addrs, CAFile: filepath.Join(certs, "ca.crt"),
		CertFile: filepath.Join(certs, "client.crt"), KeyFile: filepath.Join(certs, "client.key"), Timeout: time.Minute,
	})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return c
}

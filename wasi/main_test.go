package wasi

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
)

func TestMain(m *testing.M) {
	// memberlist's Shutdown does not wait for a probe in progress, which ends with its
	// time-out.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// startCluster runs nodes in this process, and connects to them.
func startCluster(t testing.TB, nodes int) *client.Client {
	t.Helper()
	c := testcluster.New(t, cluster.Open, nodes, nil)
	c.StartAll()
	return c.Client(c.ClientConfig())
}

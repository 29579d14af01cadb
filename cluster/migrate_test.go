package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// Only its identity tells a node outside the meta group which format its data has. Package jepsen/stored migrates real data.
func TestANodeWithOldDataServesNothingUntilItHasMigrated(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const advice = "stop all nodes and start this program on each"
		c := newCluster(t, 4, nil)
		c.startAll()
		pairs := somePairs(50, "old")
		testkit.Must(t, bucket(t, c.Client(c.ClientConfig()), "b").SetMany(t.Context(), pairs))
		meta := c.anyMap().Meta
		outsider := slices.IndexFunc(c.Nodes, func(n *Node) bool { return !meta.Holds(n.self.Name) })
		name := c.Nodes[outsider].self.Name
		for i := range c.Nodes {
			c.Stop(i)
		}
		dir, err := datadir.Open(c.Configs[outsider].DataDir, name)
		testkit.Must(t, err)
		testkit.Must(t, dir.Update(func(id *datadir.Identity) error {
			id.Version, id.Risen = 9, 9
			return nil
		}))
		testkit.Must(t, dir.Close())

		c.Start(outsider)
		n := c.Nodes[outsider]
		testkit.Await(t, "the advice in the log", func() bool { return len(c.Logs[outsider].Lines(advice)) > 0 })
		if s := n.Status(); s.State != "migrating" || !strings.Contains(s.Reason, advice) || len(s.Shards) > 0 || n.dir.Version() != 9 {
			t.Errorf("got %+v and a directory of version %d, want a node that waits at version 9", s, n.dir.Version())
		}
		cfg := c.ClientConfig()
		caller, err := openTransport(transport.Config{CAFile: cfg.CAFile, CertFile: cfg.CertFile, KeyFile: cfg.KeyFile})
		testkit.Must(t, err)
		defer caller.Close()
		b, _, err := caller.CallAddr(t.Context(), n.Addr(), wire.MethodBuckets, wire.BucketRequest{Op: wire.BucketList}.Append(nil))
		testkit.Must(t, err)
		a, err := wire.DecodeBucketAnswer(b)
		testkit.Must(t, err)
		if refusal := a.Code.Err(a.Detail); !errors.Is(refusal, kv.ErrUnavailable) || !strings.Contains(a.Detail, advice) {
			t.Errorf("a client got %v, want a refusal with the advice", refusal)
		}

		for i := range c.Nodes {
			if i != outsider {
				c.Start(i)
			}
		}
		testcluster.AwaitReady(t, n)
		if got := n.dir.Version(); got != codec.NewestVersion {
			t.Errorf("the directory has version %d, want %d", got, codec.NewestVersion)
		}
		expect(t, "a client", c.through(outsider, "b"), pairs)
	})
}

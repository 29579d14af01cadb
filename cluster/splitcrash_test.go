package cluster

import (
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// TestSplitCrashPoints kills a node at every step with which a new shard begins there. After a restart, the
// node has both shards.
func TestSplitCrashPoints(t *testing.T) {
	if !failpoint.Enabled {
		t.Skip("needs a build with crash points: make test-crash")
	}
	const founded = 2
	c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards = founded })
	c.Start(0)
	c.Start(1)
	p := c.startChild(2, "")
	defer func() { p.kill() }()
	testkit.EventuallyWithin(t, longLimit, func() string { return c.versions(codec.NewestVersion) })
	cl := c.Client(c.ClientConfig())
	b := bucket(t, cl, "files")
	pairs := somePairs(200, "before all splits")
	testkit.Must(t, b.SetMany(t.Context(), pairs))
	for i, point := range []string{"cluster.birth.decided", "cluster.birth.applied", "cluster.birth.noted"} {
		t.Run(point, func(t *testing.T) {
			p.kill()
			p = c.startChild(2, point)
			expect(t, "before the split", c.through(2, "files"), pairs)
			s, _ := c.anyMap().Widest()
			c.beginSplit(s)
			ended := func() string {
				if !p.ended(t) {
					return "the node did not reach its crash point"
				}
				return ""
			}
			testkit.EventuallyWithin(t, longLimit, ended)
			if point == "cluster.birth.noted" { // the child's state was not flushed, and is restored
				p = c.startChild(2, "cluster.birth.replayed")
				testkit.EventuallyWithin(t, longLimit, ended)
			}
			p = c.startChild(2, "")
			c.hasShards(founded + i + 1)
			expect(t, "after the restart", c.through(2, "files"), pairs)
			testkit.EventuallyWithin(t, longLimit, func() string {
				return onlineDiffer(t, cl, []sharding.NodeID{"n1", "n2", "n3"}, founded+i+1)
			})
		})
	}
}

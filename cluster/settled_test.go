package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

// led waits until a node leads a shard, and returns its replica.
func (c *testCluster) led(i int) (r *replica.Replica) {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		for _, r = range c.Nodes[i].replicaSet() {
			if r.Shard() != sharding.Meta && r.Leads() {
				return ""
			}
		}
		return fmt.Sprintf("n%d leads no shard", i+1)
	})
	return r
}

// leads returns how many replicas of a node lead.
func (n *Node) leads() (count int) {
	for _, r := range n.replicaSet() {
		if r.Leads() {
			count++
		}
	}
	return count
}

func TestLeadershipMoves(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.awaitLeaders(6, 0, 0)
		step(t, "while requests wait", c.requestsWaitForTheNextLeader)
		step(t, "when a node retires", c.aRetiredNodeServes)
	})
}

// A retired node serves its callers until it is closed, and sends them to the new leaders.
func (c *testCluster) aRetiredNodeServes(t *testing.T) {
	b := bucket(t, c.Client(c.ClientConfig()), "files")
	pairs := somePairs(100, "before")
	testkit.Must(t, b.SetMany(t.Context(), pairs))
	through, n := c.through(0, "files"), c.Nodes[0]
	testkit.Eventually(t, func() string {
		for _, next := range c.Nodes[1:] {
			if _, err := n.peers.Call(t.Context(), next.self.Name, peer.MethodReach, []byte{peer.WireVersion, 0}); err != nil {
				return fmt.Sprintf("%s may not lead yet: %v", next.self.Name, err)
			}
		}
		return ""
	})
	c.led(0)
	before := n.leads()
	n.Retire(t.Context())
	if after := n.leads(); after >= before {
		t.Errorf("it leads %d shards, and led %d before it retired", after, before)
	}
	if err := n.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "stopping") {
		t.Errorf("readiness: %v", err)
	}
	testkit.Eventually(t, func() string {
		for _, r := range n.replicaSet() {
			if leader := r.AwaitLeader(t.Context()); leader == n.self.Name {
				return fmt.Sprintf("shard %d is led by %q", r.Shard(), leader)
			}
		}
		return ""
	})
	testkit.Must(t, through.SetMany(t.Context(), pairs))
	expect(t, "through the retired node", through, pairs)
	expect(t, "with a client that knew it as a leader", b, pairs)
}

// A request that arrives during a leadership transfer waits for the new leader, so that its caller
// is not sent from one node to the next.
func (c *testCluster) requestsWaitForTheNextLeader(t *testing.T) {
	testkit.Eventually(t, func() string {
		r := c.led(0) // n3 may have won the one of the last attempt
		err := r.HandOver(t.Context(), c.Nodes[1].self.Server)
		if leader := r.AwaitLeader(t.Context()); leader != "n2" {
			return fmt.Sprintf("%q leads, want n2: %v", leader, err)
		}
		return ""
	})
}

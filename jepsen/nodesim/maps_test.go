package nodesim

import (
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// Nodes learn of a change at different times, but every client sees it as soon as it is acknowledged.
func TestClientsSeeAcknowledgedChangesOfTheMap(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 7, Shards: 2}, func(t *testing.T, c *Cluster) {
		c.AwaitHealthy()
		clients := make([]*client.Client, 16)
		for i := range clients {
			clients[i] = c.NewClient(client.Config{})
		}
		// The clients miss these changes, so every node has a newer map than they have.
		_, err := c.Admin.SplitShard(t.Context(), 1)
		c.Must(err)
		c.AwaitHealthy()

		added := c.NewNode()
		added.Start()
		c.Must(c.Admin.AddNode(t.Context(), added.Addr))
		for pair := range slices.Chunk(clients, 2) {
			m, err := pair[0].Nodes(t.Context())
			c.Must(err)
			if _, ok := m.Node(added.ID()); !ok {
				t.Errorf("Nodes lacks %s at epoch %d", added, m.Epoch)
			}
			answers, err := pair[1].Status(t.Context())
			c.Must(err)
			if len(answers) != len(c.Nodes()) {
				t.Errorf("Status has %d nodes, want %d", len(answers), len(c.Nodes()))
			}
		}
	})
}

func TestMapAmongNodesThatHaveNotJoined(t *testing.T) {
	Run(t, Config{Nodes: 3, Shards: 2}, func(t *testing.T, c *Cluster) {
		c.AwaitHealthy()
		for range 4 {
			c.NewNode().Start()
		}
		asking := c.NewClient(client.Config{})
		for range 8 {
			child, err := c.Admin.SplitShard(t.Context(), 1)
			c.Must(err)
			m, err := asking.Nodes(t.Context())
			c.Must(err)
			if m.Splitting() == nil && m.Group(child) == nil {
				t.Errorf("epoch %d lacks the split that makes shard %d", m.Epoch, child)
			}
			c.AwaitHealthy()
		}
	})
}

// Operators need the map most when no leader can confirm it.
func TestMapWithoutALeader(t *testing.T) {
	Run(t, Config{Nodes: 3, Shards: 2}, func(t *testing.T, c *Cluster) {
		c.AwaitHealthy()
		clients := []*client.Client{c.NewClient(client.Config{}), c.NewClient(client.Config{Timeout: 600 * time.Millisecond})}
		_, err := c.Admin.SplitShard(t.Context(), 1)
		c.Must(err)
		want := c.AwaitHealthy().Map().Epoch
		survivor := c.Leader(sharding.Meta)
		for _, n := range c.Nodes() {
			if n != survivor {
				n.Kill()
			}
		}
		for i, asking := range clients {
			m, err := asking.Nodes(t.Context())
			c.Must(err)
			if m.Epoch != want {
				t.Errorf("client %d: got epoch %d, want %d", i, m.Epoch, want)
			}
		}
	})
}

package nodesim

import "testing"

// One of four nodes has no replica of the meta group, and so restarts without a map.
func TestNodesRestartAfterAllFoundersHaveLeft(t *testing.T) {
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		founder := c.Nodes()[0]
		for range 4 {
			n := c.NewNode()
			n.Start()
			c.Must(c.Admin.AddNode(t.Context(), n.Addr))
		}
		c.Must(c.Admin.RemoveNode(t.Context(), founder.Name))
		c.AwaitHealthy()
		founder.Stop()
		for _, n := range c.Nodes()[1:] {
			n.Stop()
			n.Start()
			c.AwaitHealthy()
		}
	})
}

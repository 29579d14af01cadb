package nodesim

import "testing"

func TestAClusterSurvivesItsLeader(t *testing.T) {
	Run(t, Config{Nodes: 3}, func(_ *testing.T, c *Cluster) {
		w := c.StartWorkload(1)
		leader := c.Leader(1)
		leader.Kill()
		w.AwaitServing()
		c.Must(w.FillJournals())
		leader.Start()
		c.AwaitConverged()
		w.Finish()
	})
}

package cluster

import (
	"strconv"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// TestReadsAreDated: a key is settled only if its last change, which may be a removal, is known to precede the read.
func TestReadsAreDated(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, writer := singleNode(t)
		n, b := c.Nodes[0], bucket(t, writer, "b")
		id, err := n.coord.OpenBucket(t.Context(), "b")
		testkit.Must(t, err)
		remote, err := coordinator.New(coordinator.Config{Self: n.self.Name, Serve: n.serveData, Read: n.readData, Call: network{n}.Call})
		testkit.Must(t, err) // it knows positions only from answers, like a node without replicas
		remote.UseMap(n.coord.Map())
		reader := coordinator.NewGatewayReader(remote.Reader)
		other := "0" // a key of another shard, because all keys of a single answer are settled
		for i := 1; n.coord.Map().ShardOfKey(id, other) == n.coord.Map().ShardOfKey(id, "k"); i++ {
			other = strconv.Itoa(i)
		}
		for _, write := range []func() error{
			func() error { return b.Set(t.Context(), "k", []byte("v")) },
			func() error { return b.Delete(t.Context(), "k") },
		} {
			testkit.Must(t, write())
			for _, want := range []coordinator.Recency{coordinator.Recent, coordinator.Settled} {
				states, err := reader.States(t.Context(), id, []string{"k", other}, coordinator.WithValue, nil)
				testkit.Must(t, err)
				if states[0].Recency != want {
					t.Errorf("got %+v, want recency %d", states[0], want)
				}
			}
		}
		testkit.Must(t, b.Set(t.Context(), "k", nil))
		states, err := reader.States(t.Context(), id, []string{"k"}, coordinator.WithValue, nil)
		if err != nil || states[0].Recency != coordinator.Settled {
			t.Errorf("got %+v, %v from a single shard, want a settled key", states, err)
		}
	})
}

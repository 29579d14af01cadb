package requests

import (
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestOlderMapsAreGoodEnoughAfterMoves(t *testing.T) {
	move := func(m *sharding.Map) (*sharding.Map, error) {
		return m.WithMove(sharding.Move{Shard: 1, Removing: "n2"})
	}
	for _, c := range []struct {
		name   string
		change func(*sharding.Map) (*sharding.Map, error)
		leader sharding.NodeID
		want   wire.Status
	}{
		{"a move", move, "n1", wire.StatusServed},
		{"a move and another leader", move, "n2", wire.StatusStaleMap},
		{"a split begins", func(m *sharding.Map) (*sharding.Map, error) { return m.WithReserved(1, 100) }, "n1", wire.StatusStaleMap},
		{"a split", func(m *sharding.Map) (*sharding.Map, error) { return m.WithSplit(1, 100) }, "n1", wire.StatusStaleMap},
		{"an address", func(m *sharding.Map) (*sharding.Map, error) { return m.WithAddr("n2", "h:3"), nil }, "n1", wire.StatusStaleMap},
	} {
		s, r := serving(t, nil)
		q := get("k")
		q.Epoch = s.cfg.Peers.Map().Epoch
		q.Bucket = 1
		r.leader = c.leader
		next, err := c.change(s.cfg.Peers.Map())
		testkit.Must(t, err)
		s.cfg.Peers.UseMap(next)
		b, err := s.Serve(t.Context(), wire.MethodParts, q.Append(nil))
		testkit.Must(t, err)
		a, err := wire.DecodeAnswer(b)
		testkit.Must(t, err)
		if got := a.Parts[0].Status; got != c.want || (a.Map != nil) != (got == wire.StatusStaleMap) {
			t.Errorf("after %s: status %d with the map %v, want %d", c.name, got, a.Map, c.want)
		}
	}
}

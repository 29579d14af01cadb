package recovery

import (
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestARecoveredClusterKeepsAChangedNumberOfReplicas(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ catalogue, voters, want int }{
		"raised":                 {5, 3, 5},
		"lowered":                {1, 3, 1},
		"the catalogue is lost":  {0, 5, 5},
		"there were few members": {0, 2, 3},
	} {
		m, err := cluster.CreateMember(filepath.Join(t.TempDir(), "n1"), "n1", "127.0.0.1:7400")
		testkit.Must(t, err)
		first, err := sharding.Found(1, []sharding.Node{m.Node}, 2, 3)
		testkit.Must(t, err)
		if c.catalogue > 0 {
			last, err := first.WithReplicas(c.catalogue)
			testkit.Must(t, err)
			testkit.Must(t, apply(m.Store, sharding.Meta, fsm.Entry{Index: 1, Term: 1, Command: catalogue.AppendInit(nil, last)}))
		}
		b := &builder{
			plan:    &Plan{first: first, Shards: []Shard{{}, {Shard: 1, Replicas: c.voters}, {Shard: 2}}, version: codec.NewestVersion},
			members: []*cluster.Member{m}, at: []*cluster.Member{m, m, m}, copied: &Progress{},
		}
		testkit.Must(t, b.reconcile())
		if got := b.catalog.Map().Replicas; got != c.want {
			t.Errorf("%s: got %d replicas, want %d", name, got, c.want)
		}
		testkit.Must(t, m.Close())
	}
}

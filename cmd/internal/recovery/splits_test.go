package recovery

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// remains are what one directory has of a cluster whose shard 1 was split. If logged is set, the split is only in
// its log.
type remains struct{ meta, before, logged, after, child bool }

// makeRemains makes the directory of a node. Shard 1 got the pairs "old" before it was split, and each half got its
// "new" ones afterwards.
func makeRemains(t *testing.T, name sharding.NodeID, has remains, pairs [2][]kv.Pair) string {
	t.Helper()
	const half = sharding.Slots / 2
	dir := filepath.Join(t.TempDir(), string(name))
	m, err := cluster.CreateMember(dir, name, "127.0.0.1:7400")
	testkit.Must(t, err)
	table, err := sharding.Found(7, []sharding.Node{m.Node}, 1, 3)
	testkit.Must(t, err)
	table, err = table.WithSplit(1, half)
	testkit.Must(t, err)
	if has.meta {
		catalog, err := m.Store.Catalogue()
		testkit.Must(t, err)
		catalog.Apply([]fsm.Entry{{Index: 1, Term: 1}})
		testkit.Must(t, catalog.Refound(table, 1, map[uint64]string{1: "files"}))
	}
	write := func(s sharding.Shard, pairs []kv.Pair, splits bool) {
		t.Helper()
		data, err := m.Store.Data(s)
		testkit.Must(t, err)
		at := data.Position().Index
		commands := [][]byte{codec.AppendLead(nil, 0, sharding.Slots-1)}
		for _, p := range pairs {
			commands = append(commands, codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{p}))
		}
		if splits {
			commands = append(commands, codec.AppendSplit(nil, 2, half, nil))
		}
		for i, c := range commands {
			data.Apply([]fsm.Entry{{Index: at + uint64(i) + 1, Term: 1, Command: c}}) // each half refuses the other's
		}
	}
	if has.before || has.after || has.child {
		write(1, pairs[0], !has.before)
	}
	if has.after {
		write(1, pairs[1], false)
	}
	if has.child {
		write(2, pairs[1], false)
	}
	for s, keep := range map[sharding.Shard]bool{1: has.before || has.after, 2: has.child} {
		if !keep {
			testkit.Must(t, m.Store.Drop(s))
			table.Group(s).Replicas = []sharding.NodeID{"other"}
		}
	}
	data, err := m.Store.Data(1)
	testkit.Must(t, err)
	next := data.Position().Index + 1
	testkit.Must(t, m.Complete(table, m.Node, codec.NewestVersion, false))
	if has.logged {
		logs, err := raftlog.Open(raftlog.Config{Dir: dir, JournalBytes: cluster.MinJournalBytes})
		testkit.Must(t, err)
		testkit.Must(t, logs.Shard(1).StoreLog(&raft.Log{Index: next, Term: 1, Data: codec.AppendSplit(nil, 2, half, nil)}))
		testkit.Must(t, logs.Close())
	}
	return dir
}

type splitCase struct {
	name         string
	dirs         []remains
	lost         []sharding.Shard
	lower, upper []kv.Pair // what is recovered of each half
}

// half returns what is recovered of a key's half.
func (c *splitCase) half(key string) []kv.Pair {
	if sharding.SlotOf(sharding.HashString(1, key)) < sharding.Slots/2 {
		return c.lower
	}
	return c.upper
}

// TestSplitShards: the replicas of a shard and of its child are from different times.
func TestSplitShards(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	old, late := pairs(200, "key"), pairs(200, "key")
	for i := range late {
		late[i].Value = []byte("late")
	}
	for _, c := range []splitCase{
		{"both", []remains{{meta: true, after: true, child: true}}, nil, late, late},
		{"both, on two nodes", []remains{{meta: true, after: true}, {child: true}}, nil, late, late},
		{"the parent from before the split", []remains{{meta: true, before: true}, {child: true}}, nil, old, late},
		{"only the parent, from before the split", []remains{{meta: true, before: true}}, nil, old, old},
		{"the split in the log of the parent", []remains{{meta: true, before: true, logged: true}}, nil, old, old},
		{"the split in the log, and the child", []remains{{meta: true, before: true, logged: true}, {child: true}}, nil, old, late},
		{"only the parent", []remains{{meta: true, after: true}}, []sharding.Shard{2}, late, nil},
		{"only the child", []remains{{meta: true, child: true}}, []sharding.Shard{1}, nil, late},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				var dirs []string
				for i, has := range c.dirs {
					dirs = append(dirs, makeRemains(t, sharding.NodeID([]string{"n1", "n2"}[i]), has, [2][]kv.Pair{old, late}))
				}
				p := examine(t, dirs)
				if lost := p.Lost(); len(p.Shards) != 3 || !slices.Equal(lost, c.lost) {
					t.Fatalf("got %d shards without %v, want 3 without %v", len(p.Shards), lost, c.lost)
				}
				files := bucket(t, build(t, p, "new", []string{testcluster.FreeAddr(t), testcluster.FreeAddr(t)}).client(), "files")
				want := slices.Clone(old)
				for i := range want {
					if half := c.half(want[i].Key); half != nil {
						want[i] = half[i]
					}
				}
				expect(t, files, want, func(key string) bool { return c.half(key) != nil })
			})
		})
	}
}

package recovery

import (
	"path/filepath"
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

// crashedAfterSplits returns the directory of a node that has crashed after shard 1 has split off shard 2, and that one
// shard 3. Neither child's state was flushed. The bucket "files" has n pairs.
func crashedAfterSplits(t *testing.T, n int) (string, []kv.Pair) {
	const half = sharding.Slots / 2
	dir := filepath.Join(t.TempDir(), "n1")
	m, err := cluster.CreateMember(dir, "n1", "127.0.0.1:7400")
	testkit.Must(t, err)
	table, err := sharding.Found(7, []sharding.Node{m.Node}, 1, 3)
	testkit.Must(t, err)
	catalog, err := m.Store.Catalogue()
	testkit.Must(t, err)
	catalog.Apply([]fsm.Entry{{Index: 1, Term: 1}})
	testkit.Must(t, catalog.Refound(table, 1, map[uint64]string{1: "files"}))
	want := pairs(n, "key")
	data, err := m.Store.Data(1)
	testkit.Must(t, err)
	data.Apply([]fsm.Entry{
		{Index: 1, Term: 1, Command: codec.AppendLead(nil, 0, sharding.Slots-1)},
		{Index: 2, Term: 1, Command: codec.AppendSet(nil, codec.Origin{}, 1, want)},
	})
	testkit.Must(t, m.Complete(table, m.Node, codec.NewestVersion, false))

	logs, err := raftlog.Open(raftlog.Config{Dir: dir, JournalBytes: cluster.MinJournalBytes})
	testkit.Must(t, err)
	votes, err := raftlog.OpenVotes(raftlog.VotesConfig{Path: filepath.Join(dir, "votes.db")})
	testkit.Must(t, err)
	last := map[uint32]uint64{1: 2}
	log := func(s uint32, command []byte) {
		last[s]++
		testkit.Must(t, logs.Shard(s).StoreLog(&raft.Log{Index: last[s], Term: 2, Data: command}))
	}
	// write changes every nth pair in some slots.
	write := func(s uint32, slots sharding.Range, n int, value string) {
		var changed []kv.Pair
		for i := 0; i < len(want); i += n {
			if slots.Contains(sharding.SlotOf(sharding.HashString(1, want[i].Key))) {
				want[i].Value = []byte(value)
				changed = append(changed, want[i])
			}
		}
		log(s, codec.AppendSet(nil, codec.Origin{}, 1, changed))
	}
	split := func(parent, child uint32, first uint16) {
		log(parent, codec.AppendSplit(nil, child, first, nil))
		last[child] = last[parent]
		note := snapshotNote{index: last[child], term: 1, installed: true}
		testkit.Must(t, votes.Shard(child).Set([]byte("Snapshot"), note.encode()))
	}
	write(1, sharding.Range{Last: sharding.Slots - 1}, 2, "before both splits")
	split(1, 2, half)
	write(2, sharding.Range{First: half, Last: sharding.Slots - 1}, 3, "between them")
	split(2, 3, half+half/2)
	write(1, sharding.Range{Last: half - 1}, 5, "in the parent")
	write(2, sharding.Range{First: half, Last: half + half/2 - 1}, 5, "in the child")
	write(3, sharding.Range{First: half + half/2, Last: sharding.Slots - 1}, 5, "in the grandchild")
	for _, p := range want { // the grandchild refuses these, unless it mistakes a lost key for a missing one
		if sharding.SlotOf(sharding.HashString(1, p.Key)) >= half+half/2 {
			log(3, codec.AppendSwap(nil, codec.Origin{}, 1, 0, kv.Pair{Key: p.Key, Value: []byte("never written")}))
		}
	}
	testkit.Must(t, logs.Close())
	testkit.Must(t, votes.Close())
	return dir, want
}

func TestUnflushedChildren(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for name, nodes := range map[string]int{"one node": 1, "two nodes": 2} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				dir, want := crashedAfterSplits(t, 300)
				p := examine(t, []string{dir})
				if lost, problem := p.Lost(), p.Directories[0].Problem; len(p.Shards) != 4 || lost != nil || problem != "" {
					t.Fatalf("got %d shards without %v and the problem %q, want 4", len(p.Shards), lost, problem)
				}
				addrs := []string{testcluster.FreeAddr(t), testcluster.FreeAddr(t)}[:nodes]
				expect(t, bucket(t, build(t, p, "new", addrs).client(), "files"), want, func(string) bool { return true })
			})
		})
	}
}

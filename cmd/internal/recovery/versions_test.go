package recovery

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// The survivor is a deposed leader whose last entries were never committed. The lost majority committed other
// values at the same indexes, and clients still have their versions.
func TestUncommittedValuesGetNewVersions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		pair := func(key, value string) []kv.Pair { return []kv.Pair{{Key: key, Value: []byte(value)}} }
		dir := filepath.Join(t.TempDir(), "n1")
		m, err := cluster.CreateMember(dir, "n1", "127.0.0.1:7400")
		testkit.Must(t, err)
		table, err := sharding.Found(7, []sharding.Node{m.Node}, 1, 3)
		testkit.Must(t, err)
		catalog, err := m.Store.Catalogue()
		testkit.Must(t, err)
		catalog.Apply([]fsm.Entry{{Index: 1, Term: 1}})
		testkit.Must(t, catalog.Refound(table, 1, map[uint64]string{1: "files", 2: "others"}))
		data, err := m.Store.Data(1)
		testkit.Must(t, err)
		data.Apply([]fsm.Entry{
			{Index: 1, Term: 1, Command: codec.AppendLead(nil, 0, sharding.Slots-1)},
			{Index: 2, Term: 1, Command: codec.AppendSet(nil, codec.Origin{}, 1, pair("committed", "old"))},
		})
		testkit.Must(t, m.Complete(table, m.Node, codec.NewestVersion, false))

		voters := raft.Configuration{Servers: []raft.Server{
			{ID: "n2@0000000000000002", Address: "n2"}, {ID: "n3@0000000000000003", Address: "n3"}, {ID: "n4@0000000000000004", Address: "n4"},
		}}
		many := pairs(renewedKeys+1, "many")
		logs, err := raftlog.Open(raftlog.Config{Dir: dir, JournalBytes: cluster.MinJournalBytes})
		testkit.Must(t, err)
		testkit.Must(t, logs.Shard(1).StoreLogs([]*raft.Log{
			{Index: 3, Term: 2, Data: codec.AppendSet(nil, codec.Origin{}, 1, pair("swapped", "first"))},
			{Index: 4, Term: 2, Data: codec.AppendSwap(nil, codec.Origin{}, 1, 3, pair("swapped", "second")[0])},
			{Index: 5, Term: 2, Data: codec.AppendSetFor(nil, codec.Origin{}, 1, time.Hour, pair("expires", "soon"))},
			{Index: 6, Term: 2, Data: codec.AppendSet(nil, codec.Origin{}, 2, many)},
			{Index: 7, Term: 2, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(voters)},
		}))
		testkit.Must(t, logs.Close())

		cl := build(t, examine(t, []string{dir}), "new", []string{testcluster.FreeAddr(t)}).client()
		files := bucket(t, cl, "files")
		if _, err := files.CompareAndSwap(t.Context(), "swapped", 4, []byte("derived from a lost value")); !errors.Is(err, kv.ErrConflict) {
			t.Errorf("a swap with a version of the lost majority: got %v, want %v", err, kv.ErrConflict)
		}
		items, err := files.Items(t.Context(), []string{"committed", "swapped", "expires"})
		testkit.Must(t, err)
		if got := items[0]; got.Version != 2 {
			t.Errorf("a committed value has version %d, want 2", got.Version)
		}
		if got := items[1]; string(got.Value) != "second" || got.TTL != 0 {
			t.Errorf("got %q with a TTL of %v, want the value of the last swap without one", got.Value, got.TTL)
		}
		if got := items[2]; string(got.Value) != "soon" || got.TTL <= 0 || got.TTL > time.Hour || got.Version < numbering.Leap/2 {
			t.Errorf("got %+v, want a new version and what was left of an hour", got)
		}
		if next, err := files.CompareAndSwap(t.Context(), "swapped", items[1].Version, nil); err != nil || next <= items[1].Version {
			t.Errorf("got version %d, %v, want one above %d", next, err, items[1].Version)
		}

		keys := make([]string, len(many))
		for i := range many {
			keys[i] = many[i].Key
		}
		items, err = bucket(t, cl, "others").Items(t.Context(), keys)
		testkit.Must(t, err)
		for i, got := range items {
			if got.Version < numbering.Leap/2 || string(got.Value) != string(many[i].Value) {
				t.Fatalf("key %s: got %q with version %d, want %q with a new one", keys[i], got.Value, got.Version, many[i].Value)
			}
		}
	})
}

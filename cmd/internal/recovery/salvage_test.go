package recovery

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

func examineDamaged(t *testing.T, dirs ...string) *Plan {
	t.Helper()
	p, err := Examine(t.Context(), dirs, Options{Salvage: true}, &Progress{})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, p.Close()) })
	return p
}

func TestSalvageAParentAndItsUnflushedChildren(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		intact, want := crashedAfterSplits(t, 1500)
		dir := copyOf(t, intact)
		table := flip(t, filepath.Join(dir, "store", "*.sst"), 8)

		p := examine(t, []string{dir})
		if len(p.Lost()) != 3 || !slices.Equal(p.Salvageable(), []sharding.Shard{1}) {
			t.Errorf("got the lost shards %v, of which %v can be salvaged, want all, and shard 1", p.Lost(), p.Salvageable())
		}
		if got := p.Directories[0].Problem; strings.Contains(got, "carrier") || !strings.Contains(got, filepath.Base(table)) {
			t.Errorf("got the problem %q, want the table's name and no placeholder", got)
		}
		for _, s := range examineDamaged(t, dir, intact).Shards {
			if s.Salvaged != nil {
				t.Errorf("shard %d is salvaged, although it has an intact copy", s.Shard)
			}
		}

		p = examineDamaged(t, dir)
		files := bucket(t, build(t, p, "new", []string{testcluster.FreeAddr(t)}).client(), "files")
		var keys []string
		for _, pair := range want {
			keys = append(keys, pair.Key)
		}
		got, err := files.GetMany(t.Context(), keys)
		testkit.Must(t, err)
		var lost [4]uint64
		for i, pair := range want {
			if got[i] == nil {
				lost[p.first.ShardOfKey(1, pair.Key)]++
			} else if string(got[i].Value) != string(pair.Value) {
				t.Errorf("%s: got %q, want %q", pair.Key, got[i].Value, pair.Value)
			}
		}
		if s := p.Shards[1].Salvaged; lost[1]+lost[2] > 0 || s.Unreadable > 0 || len(s.Buckets) > 0 {
			t.Errorf("got the losses %v and %+v for shard 1, want a loss only in shard 3", lost, s)
		}
		s := p.Shards[3].Salvaged
		if lost[3] == 0 || lost[3] > s.Unreadable || s.Unreadable > 200 || s.LeftOut != lost[3] || !slices.Equal(s.Buckets, []string{"files"}) {
			t.Errorf("shard 3 has lost %d pairs, and reports %+v; want at most one block, and a swap left out for each pair", lost[3], s)
		}
	})
}

// A replica keeps its log and its vote while it waits for a snapshot to replace its damaged state.
func TestADiscardedStateIsNoCopy(t *testing.T) {
	t.Parallel()
	dir, _ := crashedAfterSplits(t, 10)
	store, err := fsm.Open(fsm.Config{Dir: filepath.Join(dir, "store")})
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(store.Drop(1), store.Close()))
	p := examineDamaged(t, dir)
	if s := p.Shards[1]; len(p.Lost()) != 3 || s.Intact > 0 || s.Complete || s.Salvaged != nil {
		t.Errorf("got %+v and the lost shards %v, want all data shards to be lost", s, p.Lost())
	}
}

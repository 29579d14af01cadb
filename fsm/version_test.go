package fsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestRise(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs)
	c := catalogueOf(t, s)
	early := run(c, 1, AppendRise(nil, 2, 1))[0]
	if !errors.Is(early.Err, kv.ErrConflict) {
		t.Errorf("before there is a map: %v, want %v", early.Err, kv.ErrConflict)
	}
	run(c, 2, AppendInit(nil, testMap(t)), AppendNodeAddr(nil, "n1", 11, "elsewhere:7000"))
	if stale := run(c, 4, AppendRise(nil, 2, 1))[0]; !errors.Is(stale.Err, kv.ErrConflict) || c.Version() != 1 {
		t.Errorf("with the epoch of another map: %v and version %d, want %v and 1", stale.Err, c.Version(), kv.ErrConflict)
	}
	before := len(dump(t, s))
	if r := run(c, 5, AppendRise(nil, 2, c.Map().Epoch))[0]; r.Err != nil || c.Version() != 2 {
		t.Errorf("with that of this map: %v and version %d, want 2", r.Err, c.Version())
	}
	if rows := len(dump(t, s)); rows != before+1 {
		t.Errorf("%d rows more, want 1", rows-before)
	}
	if r := run(c, 6, AppendRise(nil, 1, 9), AppendRise(nil, 2, 9)); r[0].Err != nil || r[1].Err != nil || c.Version() != 2 {
		t.Errorf("again: %v and version %d", r, c.Version())
	}
	// Another replica that gets the state as a snapshot.
	other := openMem(t)
	if err := errors.Join(stage(t, other, sharding.Meta, streamed(t, c)), other.Restore(sharding.Meta)); err != nil {
		t.Fatal(err)
	}
	if got := catalogueOf(t, other).Version(); got != 2 {
		t.Errorf("by a snapshot: version %d, want 2", got)
	}
	closeStore(t, s)
	s = openOn(t, fs)
	defer closeStore(t, s)
	if got := catalogueOf(t, s).Version(); got != 2 {
		t.Errorf("after a restart: version %d, want 2", got)
	}
}

// TestNewerEntriesStopTheStore: an entry of a kind that a newer version introduced is neither
// applied nor skipped, and a newer program continues before it.
func TestNewerEntriesStopTheStore(t *testing.T) {
	set := kv.AppendSet(nil, kv.Origin{}, 1, []kv.Pair{{Key: "a", Value: []byte("1")}})
	for name, test := range map[string]struct {
		command []byte
		words   string
	}{
		"a newer format of commands": {append([]byte{kv.CommandVersion + 1}, set[1:]...), "command format 3, this node reads up to 2"},
		"a kind of command":          {[]byte{kv.CommandVersion, 60}, "unknown command kind 60"},
		"a rise":                     {AppendRise(nil, kv.NewestVersion+1, 1), "the cluster has format version 10, this node supports up to 9"},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			var fatal error
			s, err := Open(Config{Dir: testDir, fs: fs, Fatal: func(err error) { fatal = err }})
			if err != nil {
				t.Fatal(err)
			}
			c := catalogueOf(t, s)
			run(c, 1, AppendInit(nil, testMap(t)))
			results := run(c, 2, AppendCreateBucket(nil, "b"), test.command, AppendCreateBucket(nil, "c"))
			if last := results[2].Err; !errors.Is(last, kv.ErrNewer) {
				t.Errorf("an entry behind it: %v, want %v", last, kv.ErrNewer)
			}
			for _, words := range []string{"applying to shard 0: entry 3 (", "update this node", test.words} {
				if fatal == nil || !strings.Contains(fatal.Error(), words) {
					t.Errorf("the store stops with %v, want %q in it", fatal, words)
				}
			}
			if err := s.Close(); err != nil {
				t.Logf("close: %v", err)
			}
			s = openOn(t, fs)
			defer closeStore(t, s)
			if at := catalogueOf(t, s).Position().Index; at >= 3 {
				t.Errorf("after a restart it stands at %d, want before 3", at)
			}
		})
	}
}

// TestNewerCatalogueIsRefused: a store whose catalogue has a version that this program
// does not know must not be opened by it.
func TestNewerCatalogueIsRefused(t *testing.T) {
	s := openMem(t)
	if err := s.db.Set(rowKey(sharding.Meta, tagVersion, ""), []byte{kv.NewestVersion + 1}, pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Catalogue(); !errors.Is(err, kv.ErrNewer) || !strings.Contains(err.Error(), "it has format version 10") {
		t.Errorf("got %v, want %v", err, kv.ErrNewer)
	}
}

// All replicas must refuse what those with an older program refuse.
func TestLargerMapsNeedTheirVersion(t *testing.T) {
	var nodes []sharding.Node
	for i := range sharding.MaxNodes {
		nodes = append(nodes, sharding.Node{ID: sharding.NodeID(fmt.Sprintf("n%02d", i)), Addr: "h:1"})
	}
	full, err := sharding.Found(1, nodes, sharding.MaxShards, 3)
	if err != nil {
		t.Fatal(err)
	}
	for name, command := range map[string][]byte{
		"a second move": AppendMove(nil, 2, sharding.Move{Shard: 2, Adding: "n60"}),
		"a 65th node":   AppendAddNode(nil, sharding.Node{ID: "x", Addr: "h:1"}),
		"a 257th shard": AppendReserve(nil, 2, 2, full.Group(2).Range.Middle()),
	} {
		s := openOn(t, vfs.NewMem())
		results := run(catalogueOf(t, s), 1,
			AppendInit(nil, full), AppendRise(nil, kv.SplitsVersion, 1), AppendMove(nil, 1, sharding.Move{Shard: 1, Adding: "n50"}),
			command, AppendRise(nil, kv.GrowthVersion, 2), command)
		if before, after := results[3].Err, results[5].Err; !errors.Is(before, kv.ErrInvalid) || after != nil {
			t.Errorf("%s: %v before the upgrade and %v after it, want it refused only before", name, before, after)
		}
		closeStore(t, s)
	}
}

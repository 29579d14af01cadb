package catalogue_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestRise(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs)
	c := catalogueOf(t, s)
	early := run(c, 1, catalogue.AppendRise(nil, 2, 1))[0]
	if !errors.Is(early.Err, kv.ErrConflict) {
		t.Errorf("before there is a map: %v, want %v", early.Err, kv.ErrConflict)
	}
	run(c, 2, catalogue.AppendInit(nil, testMap(t)), catalogue.AppendNodeAddr(nil, "n1", 11, "elsewhere:7000"))
	if stale := run(c, 4, catalogue.AppendRise(nil, 2, 1))[0]; !errors.Is(stale.Err, kv.ErrConflict) || c.Version() != 1 {
		t.Errorf("with the epoch of another map: %v and version %d, want %v and 1", stale.Err, c.Version(), kv.ErrConflict)
	}
	before := len(dump(t, s))
	if r := run(c, 5, catalogue.AppendRise(nil, 2, c.Map().Epoch))[0]; r.Err != nil || c.Version() != 2 {
		t.Errorf("with that of this map: %v and version %d, want 2", r.Err, c.Version())
	}
	if rows := len(dump(t, s)); rows != before+1 {
		t.Errorf("%d rows more, want 1", rows-before)
	}
	if r := run(c, 6, catalogue.AppendRise(nil, 1, 9), catalogue.AppendRise(nil, 2, 9)); r[0].Err != nil || r[1].Err != nil || c.Version() != 2 {
		t.Errorf("again: %v and version %d", r, c.Version())
	}
	// Another replica that gets the state as a snapshot.
	other := copyOf(t, c)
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
		"a second move": catalogue.AppendMove(nil, 2, sharding.Move{Shard: 2, Adding: "n60"}),
		"a 65th node":   catalogue.AppendAddNode(nil, sharding.Node{ID: "x", Addr: "h:1"}),
		"a 257th shard": catalogue.AppendReserve(nil, 2, 2, full.Group(2).Range.Middle()),
	} {
		s := openOn(t, vfs.NewMem())
		results := run(catalogueOf(t, s), 1,
			catalogue.AppendInit(nil, full), catalogue.AppendRise(nil, codec.SplitsVersion, 1), catalogue.AppendMove(nil, 1, sharding.Move{Shard: 1, Adding: "n50"}),
			command, catalogue.AppendRise(nil, codec.GrowthVersion, 2), command)
		if before, after := results[3].Err, results[5].Err; !errors.Is(before, kv.ErrInvalid) || after != nil {
			t.Errorf("%s: %v before the upgrade and %v after it, want it refused only before", name, before, after)
		}
		closeStore(t, s)
	}
}

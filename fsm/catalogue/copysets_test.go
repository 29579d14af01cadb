package catalogue_test

import (
	"cmp"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The store restarts after each step.
func TestRegroup(t *testing.T) {
	regroup := catalogue.AppendRegroup(nil)
	fs := vfs.NewMem()
	for i, step := range []struct {
		name    string
		command []byte
		err     error
		want    bool
	}{
		{"found", catalogue.AppendInit(nil, testMap(t)), nil, false},
		{"before the rise", regroup, kv.ErrInvalid, false},
		{"rise", catalogue.AppendRise(nil, codec.CopysetsVersion, 1), nil, false},
		{"with a body", append(catalogue.AppendRegroup(nil), 0), kv.ErrInvalid, false},
		{"regroup", regroup, nil, true},
		{"again", regroup, nil, true},
		{"add", catalogue.AppendAddNode(nil, sharding.Node{ID: "n3", Storage: 13, Addr: "c:3"}), nil, true},
	} {
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		if r := run(c, uint64(1+i), step.command)[0]; !errors.Is(r.Err, step.err) {
			t.Errorf("%s: got %v, want %v", step.name, r.Err, step.err)
		}
		if got := c.Map().UsesCopysets(); got != step.want {
			t.Errorf("%s: uses copysets: %t, want %t", step.name, got, step.want)
		}
		closeStore(t, s)
	}
}

// The store restarts before each step is checked.
func TestTheMapBeforeAHealIsKeptUntilTheReplicasReturn(t *testing.T) {
	first, err := sharding.Found(1, []sharding.Node{{ID: "a", Storage: 1}, {ID: "b", Storage: 2}, {ID: "c", Storage: 3}}, 1, 2)
	testkit.Must(t, err)
	gathered := catalogue.AppendGathered(nil)
	heal, back := sharding.Move{Shard: 1, Removing: "a", Adding: "c"}, sharding.Move{Shard: 1, Removing: "c", Adding: "a"}
	fs := vfs.NewMem()
	for i, step := range []struct {
		name     string
		command  []byte
		err      error
		gathered bool
		kept     uint64 // the epoch of the kept map
	}{
		{"found", catalogue.AppendInit(nil, first), nil, false, 0},
		{"an older format", catalogue.AppendRise(nil, codec.GatheredVersion-1, 1), nil, false, 0},
		{"regroup", catalogue.AppendRegroup(nil), nil, false, 0},
		{"before the rise", gathered, kv.ErrInvalid, false, 0},
		{"rise", catalogue.AppendRise(nil, codec.GatheredVersion, 2), nil, false, 0},
		{"with a body", append(catalogue.AppendGathered(nil), 0), kv.ErrInvalid, false, 0},
		{"at rest", gathered, nil, true, 0},
		{"heal", catalogue.AppendMove(nil, 3, heal), nil, true, 0},
		{"while healing", gathered, nil, true, 4},
		{"healed", catalogue.AppendMoved(nil, 4, 1), nil, true, 4},
		{"return", catalogue.AppendMove(nil, 5, back), nil, true, 4},
		{"repeated", gathered, nil, true, 4},
		{"returned", catalogue.AppendMoved(nil, 6, 1), nil, true, 0},
		{"another heal", catalogue.AppendMove(nil, 7, heal), nil, true, 0},
		{"while healing again", gathered, nil, true, 8},
		{"a new zone", catalogue.AppendNodeZone(nil, "a", 1, "east"), nil, false, 0},
		{"a node leaves", catalogue.AppendRemoveNode(nil, "a", "c"), nil, false, 0},
		{"while it leaves", gathered, nil, true, 0},
		{"its heir has the same zone", catalogue.AppendNodeZone(nil, "c", 3, "east"), nil, true, 0},
	} {
		s := openOn(t, fs)
		if r := run(catalogueOf(t, s), uint64(1+i), step.command)[0]; !errors.Is(r.Err, step.err) {
			t.Errorf("%s: got %v, want %v", step.name, r.Err, step.err)
		}
		closeStore(t, s)
		s = openOn(t, fs)
		c := catalogueOf(t, s)
		if kept := cmp.Or(c.BeforeHeal(), new(sharding.Map)).Epoch; c.Map().Gathered() != step.gathered || kept != step.kept {
			t.Errorf("%s: gathered: %t, kept epoch %d; want %t and %d", step.name, c.Map().Gathered(), kept, step.gathered, step.kept)
		}
		closeStore(t, s)
	}
}

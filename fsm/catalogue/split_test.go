package catalogue_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A shard is reserved its child, and the map publishes it: each command in turn, with its error and the
// map's shards after a restart.
func TestSplitsInTheCatalogue(t *testing.T) {
	fs := vfs.NewMem()
	first := testMap(t)
	reserved, err := first.WithReserved(1, 4096)
	if err != nil {
		t.Fatal(err)
	}
	published, err := reserved.WithPublished(1, 77)
	if err != nil {
		t.Fatal(err)
	}
	m := first
	for i, step := range []struct {
		name    string
		command []byte
		err     error
		want    *sharding.Map // nil: as before
	}{
		{"reserve without a cluster", catalogue.AppendReserve(nil, 1, 1, 4096), kv.ErrInvalid, nil},
		{"publish without a cluster", catalogue.AppendPublish(nil, 1, 1, 77), kv.ErrInvalid, nil},
		{"found", catalogue.AppendInit(nil, first), nil, first},
		{"reserve with an old format version", catalogue.AppendReserve(nil, 1, 1, 4096), kv.ErrInvalid, nil},
		{"upgrade", catalogue.AppendRise(nil, codec.SplitsVersion, 1), nil, nil},
		{"publish too early", catalogue.AppendPublish(nil, 1, 1, 77), kv.ErrInvalid, nil},
		{"reserve by another map", catalogue.AppendReserve(nil, 2, 1, 4096), kv.ErrConflict, nil},
		{"reserve slots that the shard lacks", catalogue.AppendReserve(nil, 1, 1, 8192), kv.ErrInvalid, nil},
		{"reserve", catalogue.AppendReserve(nil, 1, 1, 4096), nil, reserved},
		{"reserve again", catalogue.AppendReserve(nil, 1, 1, 4096), kv.ErrConflict, nil},
		{"reserve another", catalogue.AppendReserve(nil, 2, 2, 10000), kv.ErrInvalid, nil},
		{"move the shard", catalogue.AppendMove(nil, 2, sharding.Move{Shard: 1, Removing: "n1"}), kv.ErrInvalid, nil},
		{"publish another", catalogue.AppendPublish(nil, 2, 2, 77), kv.ErrInvalid, nil},
		{"publish", catalogue.AppendPublish(nil, 2, 1, 77), nil, published},
		{"publish again", catalogue.AppendPublish(nil, 2, 1, 77), kv.ErrConflict, nil},
	} {
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		if r := run(c, uint64(1+i), step.command)[0]; !errors.Is(r.Err, step.err) || (r.Err == nil) != (step.err == nil) {
			t.Errorf("%s: %v, want %v", step.name, r.Err, step.err)
		}
		if step.want != nil {
			m = step.want
		}
		closeStore(t, s)
		s = openOn(t, fs)
		if got := catalogueOf(t, s).Map(); i >= 2 && !reflect.DeepEqual(got, m) {
			t.Errorf("%s: the map is\n%+v, want\n%+v", step.name, got, m)
		}
		closeStore(t, s)
	}
}

// A bucket is deleted before, during or after a split. Both halves drop it, unless the parent had dropped
// it before the split began.
func TestBucketsAreDeletedDuringASplit(t *testing.T) {
	const parent, child = 1, 3
	for name, c := range map[string]struct {
		commands [][]byte // {} stands for the steps of the split
		want     []sharding.Shard
	}{
		"dropped before":      {[][]byte{catalogue.AppendDeleteBucket(nil, "b", 0), catalogue.AppendDropped(nil, 1, parent), {}, {}}, []sharding.Shard{2}},
		"deleted before":      {[][]byte{catalogue.AppendDeleteBucket(nil, "b", 0), {}, {}, catalogue.AppendDropped(nil, 1, parent)}, []sharding.Shard{2, child}},
		"deleted during":      {[][]byte{{}, catalogue.AppendDeleteBucket(nil, "b", 0), {}, catalogue.AppendDropped(nil, 1, 2)}, []sharding.Shard{parent, child}},
		"half dropped during": {[][]byte{catalogue.AppendDeleteBucket(nil, "b", 0), {}, catalogue.AppendDropped(nil, 1, parent), {}}, []sharding.Shard{parent, 2, child}},
		"deleted after":       {[][]byte{{}, {}, catalogue.AppendDeleteBucket(nil, "b", 0)}, []sharding.Shard{parent, 2, child}},
	} {
		s := openOn(t, vfs.NewMem())
		cat := catalogueOf(t, s)
		run(cat, 1, catalogue.AppendInit(nil, testMap(t)), catalogue.AppendRise(nil, codec.SplitsVersion, 1), catalogue.AppendCreateBucket(nil, "b"))
		split := [][]byte{catalogue.AppendReserve(nil, 1, parent, 4096), catalogue.AppendPublish(nil, 2, parent, 77)}
		for _, command := range c.commands {
			if len(command) == 0 {
				command, split = split[0], split[1:]
			}
			r := run(cat, cat.Position().Index+1, command)[0]
			if refused := name == "half dropped during" && codec.KindOf(command) == codec.KindDropped; errors.Is(r.Err, kv.ErrConflict) != refused || r.Err != nil && !refused {
				t.Errorf("%s: command %x: %v", name, command, r.Err)
			}
		}
		all, err := cat.Dropping()
		if err != nil || len(all) != 1 || !slices.Equal(all[0].Shards, c.want) {
			t.Errorf("%s: still to drop are %+v, %v, want shards %v", name, all, err, c.want)
		}
		closeStore(t, s)
	}
}

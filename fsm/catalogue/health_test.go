package catalogue_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestHealth changes the view step by step, with a restart and a snapshot after each.
func TestHealth(t *testing.T) {
	type nodes = map[sharding.NodeID]health.Node
	set := func(version uint64, n nodes) []byte {
		return catalogue.AppendHealth(nil, health.View{Version: version, Nodes: n})
	}
	describe := func(v health.View) string {
		return fmt.Sprint(v.Version, v.In(health.Slow, health.Drained), v.In(health.Down))
	}
	slow := health.Node{Slow: health.Slowness{Cause: health.Disk}}
	drained := health.Node{Drained: time.Now()}
	down := health.Node{Down: health.Outage{Since: time.Now()}}
	fs := vfs.NewMem()
	for i, step := range []struct {
		name    string
		command []byte
		err     error
		want    string
	}{
		{"found", catalogue.AppendInit(nil, testMap(t)), nil, "0 [] []"},
		{"before the rise", set(0, nodes{"n1": slow}), kv.ErrInvalid, "0 [] []"},
		{"rise", catalogue.AppendRise(nil, codec.HealthVersion, 1), nil, "0 [] []"},
		{"add", catalogue.AppendAddNode(nil, sharding.Node{ID: "n3", Storage: 13, Addr: "c:3"}), nil, "0 [] []"},
		{"a majority at once", set(0, nodes{"n1": slow, "n3": drained}), kv.ErrInvalid, "0 [] []"},
		{"a member and a stranger", set(0, nodes{"n3": drained, "n9": down}), nil, "6 [n3] []"},
		{"an outdated view", set(0, nil), kv.ErrConflict, "6 [n3] []"},
		{"a majority", set(6, nodes{"n1": slow, "n3": drained}), kv.ErrInvalid, "6 [n3] []"},
		{"a failure", set(6, nodes{"n1": down, "n3": drained}), nil, "9 [n3] [n1]"},
		{"cut short", set(9, nodes{"n1": down})[:15], kv.ErrInvalid, "9 [n3] [n1]"},
		{"remove", catalogue.AppendRemoveNode(nil, "n3", ""), nil, "9 [n3] [n1]"},
		{"forget", catalogue.AppendForgetNode(nil, "n3"), nil, "12 [] [n1]"},
	} {
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		if r := run(c, uint64(1+i), step.command)[0]; !errors.Is(r.Err, step.err) {
			t.Errorf("%s: got %v, want %v", step.name, r.Err, step.err)
		}
		got, copied := describe(c.Health()), describe(catalogueOf(t, copyOf(t, c)).Health())
		if got != step.want || copied != step.want {
			t.Errorf("%s: got %s, and %s from a snapshot, want %s", step.name, got, copied, step.want)
		}
		closeStore(t, s)
	}

	s := openOn(t, fs)
	defer closeStore(t, s)
	c, recovered := catalogueOf(t, s), testMap(t)
	recovered.Epoch = 1000
	testkit.Must(t, c.Refound(recovered, 0, nil))
	if got, want := describe(c.Health()), "1000 [] []"; got != want {
		t.Errorf("a recovered cluster has %s, want %s", got, want)
	}
}

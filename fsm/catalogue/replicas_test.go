package catalogue_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The store restarts after each step.
func TestSetReplicas(t *testing.T) {
	set := func(count uint8) []byte { return catalogue.AppendReplicas(nil, count) }
	first := testMap(t)
	fs := vfs.NewMem()
	for i, step := range []struct {
		name     string
		command  []byte
		err      error
		replicas int
		epoch    uint64
	}{
		{"found", catalogue.AppendInit(nil, first), nil, first.Replicas, 1},
		{"before the rise", set(1), kv.ErrInvalid, first.Replicas, 1},
		{"rise", catalogue.AppendRise(nil, codec.ReplicasVersion, 1), nil, first.Replicas, 1},
		{"lower", []byte{codec.CommandVersion, 52, 1}, nil, 1, 2},
		{"again", set(1), nil, 1, 2},
		{"none", set(0), kv.ErrInvalid, 1, 2},
		{"a longer body", append(set(2), 0), kv.ErrInvalid, 1, 2},
		{"more than nodes", set(3), kv.ErrInvalid, 1, 2},
		{"raise", set(2), nil, 2, 3},
		{"add", catalogue.AppendAddNode(nil, sharding.Node{ID: "n3", Storage: 13, Addr: "c:3"}), nil, 2, 4},
		{"remove", catalogue.AppendRemoveNode(nil, "n1", ""), nil, 2, 5},
		{"a leaving node does not count", set(3), kv.ErrInvalid, 2, 5},
	} {
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		if r := run(c, uint64(1+i), step.command)[0]; !errors.Is(r.Err, step.err) {
			t.Errorf("%s: got %v, want %v", step.name, r.Err, step.err)
		}
		if m := c.Map(); m.Replicas != step.replicas || m.Epoch != step.epoch {
			t.Errorf("%s: got %d replicas at epoch %d, want %d at %d", step.name, m.Replicas, m.Epoch, step.replicas, step.epoch)
		}
		closeStore(t, s)
	}
}

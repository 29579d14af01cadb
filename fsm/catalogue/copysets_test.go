package catalogue_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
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
		{"rise", catalogue.AppendRise(nil, kv.CopysetsVersion, 1), nil, false},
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

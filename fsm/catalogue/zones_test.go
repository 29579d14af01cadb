package catalogue_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestZones records zones step by step, with a restart after each, and looks at the same
// state in another replica that gets it as a snapshot.
func TestZones(t *testing.T) {
	fs := vfs.NewMem()
	n3 := sharding.Node{ID: "n3", Storage: 13, Addr: "c:3"}
	want := "map[]"
	for i, step := range []struct {
		name    string
		command []byte
		err     error
		want    string // "" = as before
	}{
		{"before there is a map", catalogue.AppendNodeZone(nil, "n1", 11, "a"), kv.ErrInvalid, ""},
		{"found", catalogue.AppendInit(nil, testMap(t)), nil, ""},
		{"before the rise", catalogue.AppendNodeZone(nil, "n1", 11, "a"), kv.ErrInvalid, ""},
		{"rise", catalogue.AppendRise(nil, 2, 1), nil, ""},
		{"say", catalogue.AppendNodeZone(nil, "n1", 11, "a"), nil, "map[n1:a]"},
		{"say it again", catalogue.AppendNodeZone(nil, "n1", 11, "a"), nil, ""},
		{"add", catalogue.AppendAddNode(nil, n3), nil, ""},
		{"say another", catalogue.AppendNodeZone(nil, "n3", 13, "eu-1b"), nil, "map[n1:a n3:eu-1b]"},
		{"of a stranger", catalogue.AppendNodeZone(nil, "n4", 14, "a"), kv.ErrInvalid, ""},
		{"of another directory", catalogue.AppendNodeZone(nil, "n3", 14, "a"), kv.ErrAccessDenied, ""},
		{"with a bad name", catalogue.AppendNodeZone(nil, "n3", 13, "a b"), kv.ErrInvalid, ""},
		{"with a long name", catalogue.AppendNodeZone(nil, "n3", 13, strings.Repeat("a", 64)), kv.ErrInvalid, ""},
		{"cut short", catalogue.AppendNodeZone(nil, "n3", 13, "abc")[:16], kv.ErrInvalid, ""},
		{"change it", catalogue.AppendNodeZone(nil, "n1", 11, "c"), nil, "map[n1:c n3:eu-1b]"},
		{"take it back", catalogue.AppendNodeZone(nil, "n1", 11, ""), nil, "map[n3:eu-1b]"},
		{"remove", catalogue.AppendRemoveNode(nil, "n3", ""), nil, ""},
		{"forget", catalogue.AppendForgetNode(nil, "n3"), nil, "map[]"},
		{"add it again", catalogue.AppendAddNode(nil, n3), nil, ""},
	} {
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		before := dump(t, s)
		r := run(c, uint64(1+i), step.command)[0]
		if !errors.Is(r.Err, step.err) || (r.Err == nil) != (step.err == nil) {
			t.Errorf("%s: got %v, want %v", step.name, r.Err, step.err)
		}
		if after := dump(t, s); step.err != nil && len(before) > 0 && !slices.Equal(before[1:], after[1:]) {
			t.Errorf("%s: it was refused, and the rows are\n%q, were\n%q", step.name, after, before)
		}
		if step.want != "" {
			want = step.want
		}
		other := copyOf(t, c)
		if got, copied := fmt.Sprint(c.Zones()), fmt.Sprint(catalogueOf(t, other).Zones()); got != want || copied != want {
			t.Errorf("%s: the zones are %s, by a snapshot %s, want %s", step.name, got, copied, want)
		}
		closeStore(t, s)
		s = openOn(t, fs)
		if got := fmt.Sprint(catalogueOf(t, s).Zones()); got != want {
			t.Errorf("%s: after a restart the zones are %s, want %s", step.name, got, want)
		}
		closeStore(t, s)
	}
}

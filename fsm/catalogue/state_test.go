package catalogue_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestFirstInitWins(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs)
	c := catalogueOf(t, s)
	if c.Map() != nil {
		t.Error("there is a map before there is a cluster")
	}
	first, second := testMap(t), testMap(t)
	second.Cluster++
	for i, r := range run(c, 1, catalogue.AppendInit(nil, first), catalogue.AppendInit(nil, second)) {
		if r.Err != nil {
			t.Errorf("init %d: %v", i, r.Err)
		}
	}
	if !reflect.DeepEqual(c.Map(), first) {
		t.Errorf("the map is %+v, want the first, %+v", c.Map(), first)
	}
	closeStore(t, s)
	s = openOn(t, fs)
	defer closeStore(t, s)
	if got := catalogueOf(t, s).Map(); !reflect.DeepEqual(got, first) {
		t.Errorf("the map is %+v after a restart, want %+v", got, first)
	}
}

// catalogueCommands are the golden bytes of the commands: what is in the log must
// be read by all later versions.
var catalogueCommands = []struct {
	name, bytes string
	made        []byte
}{
	{"create-bucket", "02 11 05 7573657273", catalogue.AppendCreateBucket(nil, "users")},
	{"node-addr", "02 12 02 6e31 000000000000000b 03 683a31", catalogue.AppendNodeAddr(nil, "n1", 11, "h:1")},
	{"add-node", "02 13 02 6e33 000000000000000d 03 683a33", catalogue.AppendAddNode(nil, sharding.Node{ID: "n3", Storage: 13, Addr: "h:3"})},
	{"remove-node", "02 14 02 6e31 02 6e32", catalogue.AppendRemoveNode(nil, "n1", "n2")},
	{"replace-node", "02 15 02 6e31 000000000000000e 03 683a31", catalogue.AppendReplaceNode(nil, "n1", 14, "h:1")},
	{"move", "02 16 0000000000000102 00000003 02 6e33 02 6e31", catalogue.AppendMove(nil, 0x102, sharding.Move{Shard: 3, Adding: "n3", Removing: "n1"})},
	{"moved", "02 17 0000000000000102 00000003", catalogue.AppendMoved(nil, 0x102, 3)},
	{"forget-node", "02 18 02 6e31", catalogue.AppendForgetNode(nil, "n1")},
	{"delete-bucket", "02 19 05 7573657273 0000000000000102", catalogue.AppendDeleteBucket(nil, "users", 0x102)},
	{"dropped", "02 1a 0000000000000102 00000003", catalogue.AppendDropped(nil, 0x102, 3)},
	{"new-client", "02 1b", catalogue.AppendNewClient(nil)},
	{"abort", "02 1c 0000000000000102 00000003", catalogue.AppendAbort(nil, 0x102, 3)},
}

func TestCatalogueCommandsHaveGoldenBytes(t *testing.T) {
	for _, c := range catalogueCommands {
		if want := unhex(t, c.bytes); !slices.Equal(c.made, want) {
			t.Errorf("%s is %x, want %x", c.name, c.made, want)
		}
	}
	m := testMap(t)
	if got, want := catalogue.AppendInit(nil, m), append([]byte{2, 0x10}, m.Append(nil)...); !slices.Equal(got, want) {
		t.Errorf("init is %x, want %x", got, want)
	}
}

// A command cut anywhere, or with a byte too many, changes nothing but the
// position.
func TestCutCatalogueCommandsAreRefused(t *testing.T) {
	s := openMem(t)
	c := catalogueOf(t, s)
	apply(t, c, fsm.Entry{Index: 1, Term: 2, Command: catalogue.AppendInit(nil, testMap(t))}, fsm.Entry{Index: 2, Term: 2, Command: catalogue.AppendCreateBucket(nil, "users")})
	before := dump(t, s)
	index := uint64(3)
	refused := func(name string, command []byte) {
		t.Helper()
		if r := run(c, index, command)[0]; !errors.Is(r.Err, kv.ErrInvalid) || r.Value != 0 {
			t.Errorf("%s as %x: %+v, want %v", name, command, r, kv.ErrInvalid)
		}
		index++
	}
	for _, command := range catalogueCommands {
		for n := 1; n < len(command.made); n++ { // 0 bytes would be an entry without a command
			refused(command.name, command.made[:n])
		}
		refused(command.name, append(slices.Clone(command.made), 0))
	}
	if after := dump(t, s); !slices.Equal(after[1:], before[1:]) {
		t.Errorf("the rows became\n%s, were\n%s", strings.Join(after, "\n"), strings.Join(before, "\n"))
	}
	if r := run(c, index, catalogue.AppendNewClient(nil))[0]; r.Err != nil || r.Value != 1 {
		t.Errorf("the first client after them: %+v, want id 1", r)
	}
}

func needsNewerVersion(command []byte) bool {
	raisesTooFar := codec.KindOf(command) == codec.KindRise && len(command) > 2 && command[2] > codec.NewestVersion
	return raisesTooFar || codec.CheckKnown(command) != nil
}

// FuzzCatalogue applies two arbitrary commands to a catalogue with some history, in one call and
// one by one. It must not panic, keeps a valid map whose epoch never goes back, and has the same
// state after a restart.
func FuzzCatalogue(f *testing.F) {
	for i, c := range catalogueCommands {
		f.Add(c.made, catalogueCommands[(i+1)%len(catalogueCommands)].made)
	}
	f.Add(catalogue.AppendMoved(nil, 3, 1), catalogue.AppendRemoveNode(nil, "n2", "n1"))
	f.Add(catalogue.AppendAbort(nil, 3, 1), catalogue.AppendForgetNode(nil, "n2"))
	f.Add(catalogue.AppendReplaceNode(nil, "n3", 1, "h:1"), catalogue.AppendDropped(nil, 1, 2))
	life := [][]byte{
		catalogue.AppendInit(nil, testMap(f)),
		catalogue.AppendAddNode(nil, sharding.Node{ID: "n3", Storage: 13, Addr: "h:3"}),
		catalogue.AppendMove(nil, 2, sharding.Move{Shard: 1, Adding: "n3", Removing: "n1"}),
		catalogue.AppendCreateBucket(nil, "gone"),
		catalogue.AppendDeleteBucket(nil, "gone", 0),
		catalogue.AppendCreateBucket(nil, "users"),
	}
	f.Fuzz(func(t *testing.T, one, two []byte) {
		if needsNewerVersion(one) || needsNewerVersion(two) {
			t.Skip("it stops the store: see TestNewerEntriesStopTheStore in package fsm")
		}
		fs := vfs.NewMem()
		whole, single := openOn(t, fs), openOn(t, vfs.NewMem())
		defer closeStore(t, single)
		a, b := catalogueOf(t, whole), catalogueOf(t, single)
		run(a, 1, life...)
		run(b, 1, life...)
		before := a.Map()
		results := fmt.Sprint(run(a, 7, one, two))
		if got := fmt.Sprint(append(run(b, 7, one), run(b, 8, two)...)); got != results {
			t.Errorf("one by one %s, in one call %s", got, results)
		}
		if x, y := dump(t, whole), dump(t, single); !slices.Equal(x, y) {
			t.Errorf("rows differ:\n%q\n%q", x, y)
		}
		after := a.Map()
		if err := after.Validate(); err != nil || after.Epoch < before.Epoch || after.Epoch == before.Epoch && after != before {
			t.Errorf("after epoch %d the map is %+v, %v", before.Epoch, after, err)
		}
		dropping, err := a.Dropping()
		closeStore(t, whole)
		whole = openOn(t, fs)
		defer closeStore(t, whole)
		a = catalogueOf(t, whole)
		again, errAgain := a.Dropping()
		if err != nil || errAgain != nil || !reflect.DeepEqual(again, dropping) || !reflect.DeepEqual(a.Map(), after) {
			t.Errorf("after a restart the map is %+v, dropping %v (%v), want %+v, %v (%v)", a.Map(), again, errAgain, after, dropping, err)
		}
	})
}

func TestClientIDsAreNeverGivenTwice(t *testing.T) {
	fs := vfs.NewMem()
	for round := range uint64(3) {
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		for i, r := range run(c, 2*round+1, catalogue.AppendNewClient(nil), catalogue.AppendNewClient(nil)) {
			if want := 2*round + 1 + uint64(i); r.Err != nil || r.Value != want {
				t.Errorf("client %+v, want id %d", r, want)
			}
		}
		closeStore(t, s)
	}
}

func TestCatalogueRefusesAndLeads(t *testing.T) {
	s := openMem(t)
	c := catalogueOf(t, s)
	results := run(c, 1,
		codec.AppendLead(nil, 0, 0),
		codec.AppendHeader(nil, codec.KindLead),
		codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: "a"}}),
		catalogue.AppendInit(nil, testMap(t))[:20],
		codec.AppendHeader(nil, codec.KindInit),
		catalogue.AppendNodeAddr(nil, "n1", 11, "x")[:5],
		catalogue.AppendRise(nil, 2, 1)[:5],
		catalogue.AppendNodeZone(nil, "n1", 11, "a")[:5],
		codec.AppendDrop(nil, 1),
		[]byte{9})
	for i, r := range results {
		if want := error(kv.ErrInvalid); i > 0 && !errors.Is(r.Err, want) || i == 0 && r.Err != nil {
			t.Errorf("command %d: %v", i, r.Err)
		}
	}
	if got, want := c.Position(), (fsm.Position{Index: 10, Term: 2, LeadTerm: 2}); got != want {
		t.Errorf("position %+v, want %+v", got, want)
	}
	if rows := dump(t, s); len(rows) != 1 {
		t.Errorf("the store holds %q, want the record alone", rows)
	}
}

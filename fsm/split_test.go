package fsm

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const half = sharding.Slots / 2

// keysOf returns n keys of bucket 1 in a range of slots.
func keysOf(slots sharding.Range, n int) (keys []string) {
	for i := 0; len(keys) < n; i++ {
		if k := fmt.Sprint("k", i); slots.Contains(sharding.SlotOf(sharding.Hash(1, []byte(k)))) {
			keys = append(keys, k)
		}
	}
	return keys
}

var (
	lower = keysOf(sharding.Range{First: 0, Last: half - 1}, 3)
	upper = keysOf(sharding.Range{First: half, Last: sharding.Slots - 1}, 3)
)

// splitAt is an entry that splits off shard 2.
func splitAt(index uint64, first uint16) Entry {
	return Entry{Index: index, Term: 7, Time: 5000, Command: kv.AppendSplit(nil, 2, first, []byte("servers"))}
}

// numbered sets a key as an entry of client 9's first call.
func numbered(entry uint32, key, value string) []byte {
	return kv.AppendSet(nil, by(9, 1, entry), 1, []kv.Pair{{Key: key, Value: []byte(value)}})
}

// Each half of a shard continues with its own keys, and knows what was done before the split.
func TestSplit(t *testing.T) {
	s := openMem(t)
	parent := leading(t, s, 1)
	apply(t, parent,
		set(2, 1, lower[0], "a", upper[0], "b"),
		Entry{Index: 3, Term: 7, Command: numbered(0, upper[1], "once")},
		Entry{Index: 4, Term: 7, Command: kv.AppendDrop(nil, 5)},
		set(5, 1, upper[2], "c"))
	if r := apply(t, parent, splitAt(6, half), set(7, 1, lower[1], "d")); r[0].Value != 6 {
		t.Errorf("the child began with %d, want 6", r[0].Value)
	}
	wantResult(t, "the same split again", parent.Apply([]Entry{splitAt(8, half)})[0], 6, nil)
	wantResult(t, "a write of a key that moved", run1(t, parent, set(0, 1, upper[0], "x").Command), 0, ErrNotOwner)
	if err := parent.Get(1, upper[:1], func(int, Pair) error { return nil }); !errors.Is(err, ErrNotOwner) {
		t.Errorf("the parent reads a key that moved: %v, want ErrNotOwner", err)
	}
	if got, want := look(t, parent, 1, lower...), []string{"a@2", "d@7", "-"}; !slices.Equal(got, want) {
		t.Errorf("the parent has %q, want %q", got, want)
	}
	if c := parent.Children(); len(c) != 1 || c[0].Shard != 2 || c[0].Slots != (sharding.Range{First: half, Last: sharding.Slots - 1}) || c[0].Born != 6 || string(c[0].Servers) != "servers" {
		t.Errorf("the parent has the children %+v", c)
	}

	child := dataOf(t, s, 2)
	if got, want := child.Position(), (Position{Index: 6, Term: 1}); got != want || child.Time() != 5000 {
		t.Errorf("the child begins at %+v and %d ms, want %+v and 5000 ms", got, child.Time(), want)
	}
	if got, want := look(t, child, 1, upper...), []string{"b@2", "once@3", "c@5"}; !slices.Equal(got, want) {
		t.Errorf("the child has %q, want %q", got, want)
	}
	apply(t, child, Entry{Index: 7, Term: 2, Command: kv.AppendLead(nil, half, sharding.Slots-1)})
	apply(t, child, Entry{Index: 8, Term: 2, Command: numbered(0, upper[1], "twice")})
	if got, want := look(t, child, 1, upper[1]), []string{"once@3"}; !slices.Equal(got, want) {
		t.Errorf("a repeated write left %q, want %q", got, want)
	}
	wantResult(t, "a write of the parent's key", run1(t, child, set(0, 1, lower[0], "x").Command), 0, ErrNotOwner)
	wantResult(t, "a write to a dropped bucket", run1(t, child, set(0, 5, "any", "x").Command), 0, kv.ErrNoSuchStore)
}

// A child's pairs are in the space of its parent, which has a smaller number. Its state has the same order
// whether rows are in the buffer or on disk.
func TestAChildsStateIsSorted(t *testing.T) {
	s := openMem(t)
	parent := leading(t, s, 1)
	keys := keysOf(sharding.Range{First: half, Last: sharding.Slots - 1}, 40)
	for i, key := range keys {
		if i%2 == 0 {
			run1(t, parent, set(0, 1, key, "x").Command)
		}
	}
	apply(t, parent, splitAt(parent.Position().Index+1, half))
	child := dataOf(t, s, 2)
	for i, key := range keys {
		if i%2 == 1 {
			run1(t, child, set(0, 1, key, "x").Command)
		}
	}
	buffered, err := child.Hash(t.Context())
	if err == nil {
		err = s.Flush()
	}
	flushed, again := child.Hash(t.Context())
	if err != nil || again != nil || buffered != flushed || flushed.Rows < 40 {
		t.Errorf("with buffered rows %+v, %v, without %+v, %v", buffered, err, flushed, again)
	}
}

// Splits that make no sense are refused.
func TestRefusedSplits(t *testing.T) {
	s := openMem(t)
	d := dataOf(t, s, 1)
	wantResult(t, "a shard without slots", run1(t, d, kv.AppendSplit(nil, 2, half, nil)), 0, kv.ErrInvalid)
	apply(t, d, Entry{Index: 2, Term: 1, Command: kv.AppendLead(nil, 100, 200)})
	for _, c := range []struct {
		child uint32
		first uint16
	}{{2, 100}, {2, 201}, {2, 0}, {0, 150}, {1, 150}} {
		wantResult(t, fmt.Sprintf("shard %d at %d", c.child, c.first), run1(t, d, kv.AppendSplit(nil, c.child, c.first, nil)), 0, kv.ErrInvalid)
	}
	split := kv.AppendSplit(nil, 2, 150, nil)
	wantResult(t, "a split cut short", run1(t, d, split[:len(split)-1]), 0, kv.ErrInvalid)
	if c := d.Children(); len(c) != 0 {
		t.Errorf("there are children: %+v", c)
	}
}

// A store that has the split also has the child, and each of them has the keys that were written before.
func TestSplitAndCrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openOn(t, fs)
	parent := leading(t, s, 1)
	apply(t, parent, set(2, 1, lower[0], "a", upper[0], "b"))
	before := fs.CrashClone(vfs.CrashCloneCfg{})
	apply(t, parent, splitAt(3, half))
	unflushed := fs.CrashClone(vfs.CrashCloneCfg{})
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	flushed := fs.CrashClone(vfs.CrashCloneCfg{})
	closeStore(t, s)
	for _, c := range []struct {
		name string
		left vfs.FS
		at   uint64
	}{{"before", before, 0}, {"not flushed", unflushed, 0}, {"flushed", flushed, 3}} {
		s := openOn(t, c.left)
		parent := dataOf(t, s, 1)
		if here, err := s.Holds(2); err != nil || here != (parent.Position().Index >= 3) || parent.Position().Index < c.at {
			t.Errorf("%s: the parent is at %d, the child is there: %v, %v", c.name, parent.Position().Index, here, err)
		}
		if c.at > 0 {
			if got := append(look(t, parent, 1, lower[0]), look(t, dataOf(t, s, 2), 1, upper[0])...); !slices.Equal(got, []string{"a@2", "b@2"}) {
				t.Errorf("%s: got %q", c.name, got)
			}
			if child, err := s.Child(1, 2); err != nil || child == nil || child.Born != 3 {
				t.Errorf("%s: the parent's child: %+v, %v", c.name, child, err)
			}
		}
		closeStore(t, s)
	}
}

// A node on which the child has had a replica already does not get another one. In everything else, the
// parent is the same there.
func TestChildlessSplit(t *testing.T) {
	var hashes []StateHash
	for _, childless := range []bool{false, true} {
		s := openMem(t)
		parent := leading(t, s, 1)
		e := splitAt(3, half)
		e.Childless = childless
		apply(t, parent, set(2, 1, lower[0], "a", upper[0], "b"), e)
		if here, err := s.Holds(2); err != nil || here == childless {
			t.Errorf("childless: %v, and the child is there: %v, %v", childless, here, err)
		}
		hash, err := parent.Hash(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		hashes = append(hashes, hash)
	}
	if hashes[0] != hashes[1] {
		t.Errorf("the parents differ: %+v", hashes)
	}
}

// BenchmarkSplitWithClients splits a shard that remembers as many clients as it may. Run it with at most 10
// iterations: each one halves the shard.
func BenchmarkSplitWithClients(b *testing.B) {
	s := openMem(b)
	d := leading(b, s, 1)
	for client := range uint64(maxSessions) {
		run1(b, d, kv.AppendSet(nil, by((client+1)*0x9e3779b97f4a7c15, 1, 0), 1, []kv.Pair{{Key: "k", Value: []byte("v")}})) // ids are in no order
	}
	child := uint32(1)
	for b.Loop() {
		child++
		first := uint16(sharding.Slots >> (child - 1))
		apply(b, d, Entry{Index: d.Position().Index + 1, Term: 1, Command: kv.AppendSplit(nil, child, first, []byte("servers"))})
		if _, err := s.Data(sharding.Shard(child)); err != nil {
			b.Fatal(err)
		}
	}
}

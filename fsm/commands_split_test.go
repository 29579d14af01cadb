package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/internal/codec"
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
	return Entry{Index: index, Term: 7, Time: 5000, Command: codec.AppendSplit(nil, 2, first, []byte("servers"))}
}

// A child's pairs are in the keyspace of its parent, which has a smaller number. Its state has the same order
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
	mustApply(t, parent, splitAt(parent.Position().Index+1, half))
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

// A store that has the split also has the child, and each of them has the keys that were written before.
func TestSplitAndCrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openOn(t, fs)
	parent := leading(t, s, 1)
	mustApply(t, parent, set(2, 1, lower[0], "a", upper[0], "b"))
	before := fs.CrashClone(vfs.CrashCloneCfg{})
	mustApply(t, parent, splitAt(3, half))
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
		mustApply(t, parent, set(2, 1, lower[0], "a", upper[0], "b"), e)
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

// A sweep removes the same pairs on all replicas, whether or not the sibling's rows are in the same keyspace.
func TestSweepsIgnoreTheSibling(t *testing.T) {
	var hashes []StateHash
	for _, siblingSweeps := range []bool{false, true} {
		s := openMem(t)
		parent := leading(t, s, 1)
		for i := range lower { // the halves' expiries alternate
			setFor(t, parent, 5000, time.Duration(2*i+1)*time.Second, lower[i], "v")
			setFor(t, parent, 5000, time.Duration(2*i+2)*time.Second, upper[i], "v")
		}
		mustApply(t, parent, splitAt(parent.Position().Index+1, half))
		if siblingSweeps {
			runAt(t, dataOf(t, s, 2), 60_000, codec.AppendSweep(nil, 100))
		}
		runAt(t, parent, 60_000, codec.AppendSweep(nil, 2))
		hash, err := parent.Hash(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		hashes = append(hashes, hash)
	}
	if hashes[0] != hashes[1] {
		t.Errorf("the parent's state is %+v beside the child's expiries, and %+v without them", hashes[0], hashes[1])
	}
}

// BenchmarkSplitWithClients splits a shard that remembers as many clients as it may. Run it with at most 10
// iterations: each one halves the shard.
func BenchmarkSplitWithClients(b *testing.B) {
	s := openMem(b)
	d := leading(b, s, 1)
	for client := range uint64(apply.MaxSessions) {
		run1(b, d, codec.AppendSet(nil, by((client+1)*0x9e3779b97f4a7c15, 1, 0), 1, []kv.Pair{{Key: "k", Value: []byte("v")}})) // ids are in no order
	}
	child := uint32(1)
	for b.Loop() {
		child++
		first := uint16(sharding.Slots >> (child - 1))
		mustApply(b, d, Entry{Index: d.Position().Index + 1, Term: 1, Command: codec.AppendSplit(nil, child, first, []byte("servers"))})
		if _, err := s.Data(sharding.Shard(child)); err != nil {
			b.Fatal(err)
		}
	}
}

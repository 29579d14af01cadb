package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// split gives the slots from first on to a new shard, as the next entry.
func split(t tb, d *Data, child sharding.Shard, first uint16) *Data {
	t.Helper()
	mustApply(t, d, Entry{Index: d.Position().Index + 1, Term: 1, Command: codec.AppendSplit(nil, uint32(child), first, nil)})
	return dataOf(t, d.store, child)
}

// split splits a replica. Its test log then starts over, like that of the child.
func (r *replica) split(t *rapid.T, child sharding.Shard) *replica {
	t.Helper()
	first := rapid.Uint16Range(r.owned.First+1, r.owned.Last).Draw(t, "first slot of the child")
	c := &replica{shard: child, owned: sharding.Range{First: first, Last: r.owned.Last}}
	c.d = split(t, r.d, child, first)
	before := *r
	before.log = append(before.log, Entry{Index: r.d.Position().Index, Command: codec.AppendSplit(nil, uint32(child), first, nil)})
	r.owned.Last, r.log = first-1, nil
	at := r.d.Position()
	born := c.d.Position()
	parentSlots := r.owned
	childSlots := c.owned
	r.begin = func() expected { return before.upTo(at.Index).within(parentSlots, at) }
	c.begin = func() expected {
		e := before.upTo(at.Index).within(childSlots, born)
		for _, s := range e.sessions {
			for _, call := range s.calls {
				call.inherited = len(call.results)
				if !childSlots.Contains(sharding.SlotOf(sharding.HashString(call.bucket, call.key))) {
					call.aside = ""
				}
			}
		}
		return e
	}
	if err := r.d.store.Flush(); err != nil {
		t.Fatalf("flush: %v", err)
	}
	r.base, c.base = streamed(t, r.d), streamed(t, c.d)
	return c
}

// within returns the state of a shard that has some of the slots.
func (e expected) within(owned sharding.Range, at Position) expected {
	e.position = at
	for name := range e.pairs {
		bucket, key, _ := strings.Cut(name, "/")
		id, _ := strconv.ParseUint(bucket, 10, 64)
		if !owned.Contains(sharding.SlotOf(sharding.HashString(id, key))) {
			delete(e.pairs, name)
		}
	}
	return e
}

// checkRows checks that every row of the store belongs to a shard.
func checkRows(t tb, s *Store) {
	t.Helper()
	rows := dump(t, s) // first, because it drains the buffers
	all, err := s.keyspaces.residents()
	if err != nil {
		t.Fatalf("residents: %v", err)
	}
	want := uint64(0)
	for _, r := range all {
		want += hashOf(t, dataOf(t, s, r.shard)).Rows
		if r.Keyspace != r.shard {
			want++
		}
	}
	if uint64(len(rows)) != want {
		t.Fatalf("the store has %d rows, %d of them belong to the shards %+v", len(rows), want, all)
	}
}

func ignore(int, Pair) error { return nil }

// TestChildBeginsLikeItsParent: a new shard knows the pairs of its slots, the dropped buckets, the
// clients' calls and the pieces of its unfinished values; its parent keeps the rest.
func TestChildBeginsLikeItsParent(t *testing.T) {
	s := openMem(t)
	parent := leading(t, s, 1)
	var keys [2][]string // the keys of each half
	for i := 0; len(keys[0]) < 3 || len(keys[1]) < 3; i++ {
		key := fmt.Sprint("key ", i)
		side := int(sharding.SlotOf(sharding.HashString(1, key)) / half)
		keys[side] = append(keys[side], key)
		wantResult(t, "set", run1(t, parent, codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: key, Value: []byte("v")}})), 0, nil)
	}
	run1(t, parent, codec.AppendDrop(nil, 7))
	for side, client := range []uint64{8, 9} {
		piece := kv.Pair{Key: keys[side][0], Value: []byte("large, ")}
		wantResult(t, "piece", run1(t, parent, codec.AppendPiece(nil, by(client, 1, 0), 1, 0, piece)), 0, nil)
	}
	child := split(t, parent, 2, half)
	if got, want := child.Position(), (Position{Index: parent.Position().Index, Term: 1}); got != want {
		t.Errorf("the child begins at %+v, want %+v", got, want)
	}
	for side, d := range []*Data{parent, child} {
		for _, r := range look(t, d, 1, keys[side]...) {
			if r == "-" {
				t.Errorf("shard %d lacks some of %q", d.shard, keys[side])
			}
		}
		if err := d.Get(1, keys[1-side], ignore); !errors.Is(err, ErrNotOwner) {
			t.Errorf("shard %d reads another shard's keys: %v, want %v", d.shard, err, ErrNotOwner)
		}
		listedKeys, next, err := listed(d, Listing{Bucket: 1, MaxKeys: 100, MaxBytes: 1000})
		if want := []uint64{sharding.FirstHash(half), 0}[side]; next != want {
			t.Errorf("after the keys of shard %d, a listing continues at %x, want %x", d.shard, next, want)
		}
		slices.Sort(listedKeys)
		if err != nil || !slices.Equal(listedKeys, slices.Sorted(slices.Values(keys[side]))) {
			t.Errorf("shard %d lists %q, %v, want %q", d.shard, listedKeys, err, keys[side])
		}
		if err := d.Get(7, keys[side], nil); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("shard %d reads a dropped bucket: %v", d.shard, err)
		}
		client := uint64(8 + side)
		last := codec.AppendLast(nil, by(client, 1, 1), 1, 7, false, 0, kv.Pair{Key: keys[side][0], Value: []byte("complete")})
		wantResult(t, "last piece", run1(t, d, last), 0, nil)
		if got, want := look(t, d, 1, keys[side][0])[0], fmt.Sprintf("large, complete@%d", d.Position().Index); got != want {
			t.Errorf("shard %d completes a value to %s, want %s", d.shard, got, want)
		}
	}
	if _, _, err := listed(parent, Listing{Bucket: 1, Cursor: sharding.FirstHash(half), MaxKeys: 100, MaxBytes: 1000}); !errors.Is(err, ErrNotOwner) {
		t.Errorf("the parent lists the child's keys: %v, want %v", err, ErrNotOwner)
	}
	run1(t, parent, codec.AppendDrop(nil, 1))
	if left, _, err := listed(child, Listing{Bucket: 1, MaxKeys: 100, MaxBytes: 1000}); err != nil || len(left) != len(keys[1]) {
		t.Errorf("when its parent has dropped the bucket, the child has only %q, %v", left, err)
	}
}

// TestSplitAfterStaging: a state that was staged before the shard was split must not replace the child's rows.
func TestSplitAfterStaging(t *testing.T) {
	s := openMem(t)
	d := oldFlushed(t, s)
	from := newState(t, openMem(t))
	if err := stage(t, s, 1, streamed(t, from)); err != nil {
		t.Fatal(err)
	}
	beginNeighbour(t, s, true)
	if err := s.Restore(1); err != nil {
		t.Fatal(err)
	}
	if got, want := hashOf(t, d), hashOf(t, from); got != want {
		t.Errorf("the shard is at %+v, want %+v", got, want)
	}
	checkNeighbour(t, s)
}

// TestReplayBesideChild: a shard that starts from scratch must not write to its former keyspace while its child is still
// there.
func TestReplayBesideChild(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs)
	oldFlushed(t, s)
	beginNeighbour(t, s, true)
	if err := s.Drop(1); err != nil {
		t.Fatal(err)
	}
	d := leading(t, s, 1)
	mustApply(t, d, set(2, 1, neighbourKey, "of an earlier time"))
	for range 2 {
		if got := look(t, dataOf(t, s, 1), 1, neighbourKey); got[0] != "of an earlier time@2" {
			t.Errorf("the shard has %q", got)
		}
		checkNeighbour(t, s)
		closeStore(t, s)
		s = openOn(t, fs)
	}
	closeStore(t, s)
}

// TestRowsWithoutChild: if a split does not create the child's state, the next start removes its pairs.
func TestRowsWithoutChild(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs)
	e := splitAt(30, half)
	e.Childless = true
	mustApply(t, oldFlushed(t, s), e)
	closeStore(t, s)
	s = openOn(t, fs)
	defer closeStore(t, s)
	if keys, _, err := listed(dataOf(t, s, 1), Listing{Bucket: 1, MaxKeys: 100, MaxBytes: 1000}); err != nil || len(keys) == 0 || len(keys) == 20 {
		t.Errorf("the parent has %q, %v, want some of the keys", keys, err)
	}
	checkRows(t, s)
}

// TestSizesInSharedKeyspace: shards have parts of their keyspace's size.
func TestSizesInSharedKeyspace(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range uint64(300) {
		mustApply(t, d, set(2+i, 1, fmt.Sprint(i), fmt.Sprint(random.Perm(1000)))) // does not compress well
	}
	size := func(shard sharding.Shard) uint64 {
		t.Helper()
		bytes, err := s.ShardBytes(shard)
		if err := errors.Join(err, s.Flush()); err != nil {
			t.Fatal(err)
		}
		return bytes
	}
	size(1) // flushes
	whole := size(1)
	split(t, d, 2, half)
	size(1)
	if a, b := size(1), size(2); a < whole/3 || b < whole/3 || a+b > whole*3/2 {
		t.Errorf("of %d bytes, the shards have %d and %d", whole, a, b)
	}
	if got, err := s.ShardSizes([]sharding.Shard{2, 1}); err != nil || !slices.Equal(got, []uint64{size(2), size(1)}) {
		t.Errorf("both at once: got %v, %v, want %d and %d", got, err, size(2), size(1))
	}
	before := size(1)
	if err := s.Drop(2); err != nil {
		t.Fatal(err)
	}
	if after := size(1); after > before*5/4 {
		t.Errorf("the parent grew from %d to %d bytes when its child moved away", before, after)
	}
}

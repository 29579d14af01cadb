package fsm

import (
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestChildRepeatsResults: after a split, either shard knows the results of earlier commands. Only the
// parent says how many pairs they deleted, so that the numbers can be added.
func TestChildRepeatsResults(t *testing.T) {
	s := openMem(t)
	parent := leading(t, s, 1)
	var deletes []kv.Change
	for _, key := range []string{lower[0], upper[0], upper[1]} {
		deletes = append(deletes, kv.Change{Key: key, Do: kv.ChangeDelete})
	}
	removal, increment := kv.AppendChange(nil, by(9, 1, 0), 1, deletes), kv.AppendIncrement(nil, by(9, 2, 0), 1, upper[2], 5)
	apply(t, parent, set(2, 1, lower[0], "a", upper[0], "b", upper[1], "c"))
	wantResult(t, "a removal", run1(t, parent, removal), 3, nil)
	wantResult(t, "an increment", run1(t, parent, increment), 5, nil)
	at := parent.Position().Index + 1
	apply(t, parent, splitAt(at, half))
	child := dataOf(t, s, 2)
	apply(t, child, Entry{Index: at + 1, Term: 2, Command: kv.AppendLead(nil, half, sharding.Slots-1)})

	wantResult(t, "the parent's share of the removal", run1(t, parent, kv.AppendChange(nil, by(9, 1, 0), 1, deletes[:1])), 3, nil)
	wantResult(t, "its number without keys", run1(t, parent, kv.AppendSet(nil, by(9, 1, 0), 1, nil)), 3, nil)
	wantResult(t, "the child's share", run1(t, child, kv.AppendChange(nil, by(9, 1, 0), 1, deletes[1:])), 0, nil)
	wantResult(t, "the number without keys in the child", run1(t, child, kv.AppendSet(nil, by(9, 1, 0), 1, nil)), 0, nil)
	wantResult(t, "the increment again", run1(t, child, increment), 5, nil)
	wantResult(t, "a write in the child", run1(t, child, set(0, 1, upper[0], "d").Command), 0, nil)
	wantResult(t, "a new removal in the child", run1(t, child, kv.AppendChange(nil, by(9, 3, 0), 1, deletes[1:2])), 1, nil)
	wantResult(t, "the same again", run1(t, child, kv.AppendChange(nil, by(9, 3, 0), 1, deletes[1:2])), 1, nil)

	reopened, err := loadSessions(s.db, 2, child.Time(), child.Position().Index)
	if o := by(9, 1, 0); err != nil || !reopened.inherited(&o) {
		t.Errorf("the child's stored session does not say what was inherited: %v", err)
	}
}

// TestLastPageOfSplitShard: the last page of a shard that has been split says where its slots end.
func TestLastPageOfSplitShard(t *testing.T) {
	s := openMem(t)
	parent := leading(t, s, 1)
	apply(t, parent, set(2, 1, lower[0], "a", upper[0], "b"))
	list := &Listing{Bucket: 1, MaxKeys: 10, MaxBytes: 1000}
	for _, want := range []uint64{0, sharding.FirstHash(half)} {
		page, err := parent.List(t.Context(), list)
		if err != nil || page.Next != want {
			t.Errorf("the last page ends at %#x, want %#x (%v)", page.Next, want, err)
		}
		apply(t, parent, splitAt(3, half))
	}
}

// A sweep removes the same pairs on all replicas, whether or not the sibling's rows are in the same space.
func TestSweepsIgnoreTheSibling(t *testing.T) {
	var hashes []StateHash
	for _, siblingSweeps := range []bool{false, true} {
		s := openMem(t)
		parent := leading(t, s, 1)
		for i := range lower { // the halves' expiries alternate
			setFor(t, parent, 5000, time.Duration(2*i+1)*time.Second, lower[i], "v")
			setFor(t, parent, 5000, time.Duration(2*i+2)*time.Second, upper[i], "v")
		}
		apply(t, parent, splitAt(parent.Position().Index+1, half))
		if siblingSweeps {
			runAt(t, dataOf(t, s, 2), 60_000, kv.AppendSweep(nil, 100))
		}
		runAt(t, parent, 60_000, kv.AppendSweep(nil, 2))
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

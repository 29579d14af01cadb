package datadir

import (
	"encoding/hex"
	"os"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func dirWithStorage(t *testing.T, storage uint64) *Dir {
	t.Helper()
	d, err := Open(t.TempDir(), "n1")
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, d.Close()) })
	testkit.Must(t, d.Update(func(id *Identity) error {
		id.Storage = storage
		return nil
	}))
	return d
}

func openApplied(t *testing.T, d *Dir) *Applied {
	t.Helper()
	a, err := d.OpenApplied(0, nil)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, a.Close()) })
	return a
}

func TestAppliedOnlyAdvancesAndSurvivesItsProcess(t *testing.T) {
	d := dirWithStorage(t, 7)
	a := openApplied(t, d)
	for _, shard := range []sharding.Shard{sharding.Meta, sharding.ShardLimit} {
		testkit.Must(t, a.NoteEntry(shard, 100+uint64(shard), 3))
		testkit.Must(t, a.NoteEntry(shard, 99, 2)) // Raft repeats the log after a restart
	}
	testkit.Must(t, a.NoteUsers(5))
	testkit.Must(t, a.NoteUsers(4))

	next := openApplied(t, d)
	for shard, want := range map[sharding.Shard][2]uint64{sharding.Meta: {100, 3}, 1: {}, sharding.ShardLimit: {1124, 3}} {
		if index, term := next.Entry(shard); [2]uint64{index, term} != want {
			t.Errorf("shard %d: got entry %d of term %d, want %v", shard, index, term, want)
		}
	}
	if next.UsersVersion() != 5 || !d.HasUsers() {
		t.Errorf("got users of version %d (noted: %t), want 5", next.UsersVersion(), d.HasUsers())
	}
	stored, err := os.ReadFile(d.Path(appliedFile))
	testkit.Must(t, err)
	const want = "0000000000000064" + "0000000000000003" + "9fc52468" + "000000000000000000000000"
	if got := hex.EncodeToString(stored[32:64]); got != want {
		t.Errorf("got the slot %s, want %s", got, want)
	}
}

// An index that is too high could make a replica apply entries that were never committed.
func TestAppliedIgnoresDamagedAndForeignSlots(t *testing.T) {
	d := dirWithStorage(t, 7)
	testkit.Must(t, openApplied(t, d).NoteEntry(sharding.Meta, 100, 3))
	stored, err := os.ReadFile(d.Path(appliedFile))
	testkit.Must(t, err)
	expectNothing := func(what string, d *Dir, contents []byte) {
		testkit.Must(t, os.WriteFile(d.Path(appliedFile), contents, 0o600))
		a := openApplied(t, d)
		for shard := range sharding.Shard(2) {
			if index, _ := a.Entry(shard); index != 0 {
				t.Errorf("%s: shard %d has entry %d, want none", what, shard, index)
			}
		}
	}
	for at := appliedSlotBytes; at < 2*appliedSlotBytes; at++ {
		stored[at] ^= 0x10
		expectNothing("a flipped bit", d, stored)
		stored[at] ^= 0x10
	}
	expectNothing("a truncated file", d, stored[:appliedSlotBytes+12])
	expectNothing("a misplaced slot", d, append(make([]byte, 2*appliedSlotBytes), stored[appliedSlotBytes:]...))
	expectNothing("another directory's file", dirWithStorage(t, 8), stored)
}

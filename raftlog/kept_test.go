package raftlog

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// keeping is a log whose shards get equal entries, in shared records.
type keeping struct {
	*Log
	t          *testing.T
	dir        string
	entryBytes int
	room       int64
}

func newKeeping(t *testing.T, entryBytes int) *keeping {
	k := &keeping{t: t, dir: t.TempDir(), entryBytes: entryBytes, room: math.MaxInt64}
	k.reopen()
	t.Cleanup(func() { mustClose(t, k.Log) })
	return k
}

func (k *keeping) reopen() {
	if k.Log != nil {
		mustClose(k.t, k.Log)
	}
	kept, err := OpenKept(k.dir)
	testkit.Must(k.t, err)
	k.Log = mustOpenSmall(k.t, Config{Dir: k.dir, Kept: kept, RoomToKeep: func(bytes int64) bool {
		k.room -= bytes
		return k.room >= 0
	}})
}

func (k *keeping) store(shard uint32, first, last, term uint64) {
	mustStore(k.t, k.Shard(shard), run(shard, first, term, slices.Repeat([]int{k.entryBytes}, int(last-first+1))...))
}

// trim keeps the entries from one index on, and lets the journal begin with another.
func (k *keeping) trim(from, first uint64, maxBytes int64) {
	var needs []Need
	for _, shard := range k.Shards() {
		needs = append(needs, Need{Shard: k.Shard(shard), From: from, Through: first, MaxBytes: maxBytes})
	}
	k.Keep(k.t.Context(), needs)
	for _, need := range needs {
		testkit.Must(k.t, need.Shard.DeleteRange(0, first-1))
	}
	_, err := k.Reclaim(unlimited)
	testkit.Must(k.t, err)
}

// wantFrom fails unless the readable entries begin at an index, and are those of term 1.
func (k *keeping) wantFrom(shard uint32, first uint64) {
	k.t.Helper()
	s := k.Shard(shard)
	last, err := s.LastIndex()
	testkit.Must(k.t, err)
	for index := last + 1; index > 0; index-- {
		var got raft.Log
		err := s.GetLogOrKept(index, &got)
		switch {
		case index < first || index > last:
			if err != raft.ErrLogNotFound { // as raft compares it
				k.t.Fatalf("shard %d, entry %d: got %v, want ErrLogNotFound itself", shard, index, err)
			}
		case err != nil || !sameEntry(&got, entryOf(shard, index, 1, k.entryBytes)):
			k.t.Fatalf("shard %d, entry %d: got another entry, or %v", shard, index, err)
		}
	}
	size := int64(0)
	for _, content := range k.files() {
		size += int64(len(content))
	}
	if got := k.Stats().Kept; got != size {
		k.t.Errorf("the kept log counts %d bytes, but its files have %d", got, size)
	}
}

func (k *keeping) files() map[string][]byte {
	testkit.Must(k.t, os.MkdirAll(filepath.Join(k.dir, keptDir), 0o700))
	return files(k.t, filepath.Join(k.dir, keptDir))
}

// inRounds stores and trims 100 entries at a time in three shards.
func (k *keeping) inRounds(rounds, from uint64, maxBytes int64) {
	for round := range rounds {
		for first := 100*round + 1; first < 100*round+100; first += 20 {
			for shard := range uint32(3) {
				k.store(shard, first, first+19, 1)
			}
		}
		k.trim(from, 100*round+95, maxBytes)
	}
}

func TestKeptEntriesAreWrittenOnceAndSurviveARestart(t *testing.T) {
	k := newKeeping(t, 1000)
	k.inRounds(4, 7, unlimited)
	if written, kept := math.MaxInt64-k.room, k.Stats().Kept; written != kept || kept == 0 {
		t.Errorf("%d bytes were written to keep %d", written, kept)
	}
	if live := k.Stats().Live; live > 3*6*1100 {
		t.Errorf("the journal still needs %d bytes", live)
	}
	k.wantFrom(1, 7)
	k.reopen()
	for shard := range uint32(3) {
		k.wantFrom(shard, 7)
	}
}

func TestConsecutiveKeptEntriesShareOneRead(t *testing.T) {
	for entryBytes, want := range map[int]uint64{1000: 100, 50 << 10: 2, 200 << 10: 0} {
		k := newKeeping(t, entryBytes)
		count := uint64(min(100, 1<<20/entryBytes))
		k.store(1, 1, count+1, 1)
		k.trim(0, count+1, unlimited)
		var e raft.Log
		testkit.Must(t, k.Shard(1).GetLogOrKept(1, &e))

		testkit.Must(t, os.RemoveAll(filepath.Join(k.dir, keptDir)))
		got := uint64(0)
		for got < count && k.Shard(1).GetLogOrKept(got+1, &e) == nil && sameEntry(&e, entryOf(1, got+1, 1, entryBytes)) {
			got++
		}
		if got != want {
			t.Errorf("%d entries of %d bytes are in memory after one read, want %d", got, entryBytes, want)
		}
	}
}

func TestTheKeptLogFollowsTheSlowestMember(t *testing.T) {
	k := newKeeping(t, 1000)
	k.inRounds(4, 0, unlimited)
	k.trim(300, 395, unlimited)
	k.wantFrom(1, 196) // the file before entry 300 is the margin
	k.trim(395, 395, unlimited)
	k.wantFrom(1, 395)
	if kept := k.Stats().Kept; kept != 0 {
		t.Errorf("%d bytes are kept for nobody", kept)
	}
}

func TestTheKeptLogIsLimited(t *testing.T) {
	for _, test := range []struct {
		maxBytes int64
		first    uint64
	}{{0, 395}, {11 * 1000, 386}, {150 * 1000, 196}} {
		k := newKeeping(t, 1000)
		k.inRounds(4, 0, test.maxBytes)
		k.wantFrom(1, test.first)
	}
}

func TestALargeKeptLogIsReleasedInParts(t *testing.T) {
	k := newKeeping(t, 1<<20-100)
	k.store(1, 1, 20, 1)
	k.trim(0, 20, unlimited)
	if got := k.keptLog.Release(1); got < keptFileBytes || got > keptFileBytes+maxFrameBytes {
		t.Errorf("released %d bytes, want one file", got)
	}
	k.wantFrom(1, 18)
}

func TestReleaseEmptiesOneShardFirst(t *testing.T) {
	k := newKeeping(t, 1000)
	k.inRounds(2, 0, unlimited)
	k.keptLog.Release(k.Stats().Kept / 3)
	k.wantFrom(0, 195)
	k.wantFrom(1, 1)
}

func TestAKeptLogWithAGapIsDeleted(t *testing.T) {
	k := newKeeping(t, 1000)
	k.inRounds(1, 0, unlimited)
	k.room = keptBufferBytes + 2000 // the disk fills in the middle of a file
	k.store(1, 101, 400, 1)
	k.Keep(t.Context(), []Need{{Shard: k.Shard(1), Through: 400, MaxBytes: unlimited}})
	k.wantFrom(1, 1)
	testkit.Must(t, errors.Join(k.Shard(1).DeleteRange(0, 399), k.Shard(0).Drop(), k.Shard(2).Drop()))
	k.wantFrom(1, 400)
	k.Keep(t.Context(), nil)
	if left := k.files(); len(left) > 0 {
		t.Errorf("%d files are left", len(left))
	}
}

func TestADamagedKeptFileIsNeverServed(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"a flipped bit":  func(b []byte) []byte { b[len(b)-1] ^= 1; return b },
		"a wrong length": func(b []byte) []byte { b[0] = 0xff; return b },
		"cut short":      func(b []byte) []byte { return b[:len(b)/2] },
		"zeros":          func(b []byte) []byte { return make([]byte, len(b)) },
		"other entries":  func(b []byte) []byte { return append(appendEntry(nil, replica{1, 1}, entryOf(1, 9, 1, 5)), b...) },
	} {
		t.Run(name, func(t *testing.T) {
			k := newKeeping(t, 1000)
			k.inRounds(3, 0, unlimited)
			path := filepath.Join(k.dir, keptDir, "1-96-195")
			testkit.Must(t, os.WriteFile(path, damage(k.files()[path]), 0o600))
			testkit.Must(t, os.WriteFile(filepath.Join(k.dir, keptDir, "1.new"), []byte("unfinished"), 0o600))
			k.reopen()
			k.wantFrom(1, 196)
			k.wantFrom(2, 1)
		})
	}
}

func TestTheKeptLogOfAnotherHistoryIsIgnored(t *testing.T) {
	other := newKeeping(t, 1000)
	other.store(1, 1, 100, 2)
	other.trim(0, 95, unlimited)
	k := newKeeping(t, 1000)
	k.store(1, 1, 100, 1)
	k.trim(95, 95, unlimited)
	testkit.Must(t, os.CopyFS(filepath.Join(k.dir, keptDir), os.DirFS(filepath.Join(other.dir, keptDir))))
	k.reopen()
	k.wantFrom(1, 95)
}

func FuzzKeptFile(f *testing.F) {
	f.Add(appendEntry(appendEntry(nil, replica{1, 1}, entryOf(1, 1, 1, 5)), replica{1, 1}, entryOf(1, 2, 1, 0)), uint64(2))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0}, uint64(math.MaxUint64))
	f.Fuzz(func(t *testing.T, content []byte, frames uint64) {
		offsets, err := scanKeptFile(bytes.NewReader(content), frames)
		if err == nil && (uint64(len(offsets)) != frames+1 || !slices.IsSorted(offsets) || int(offsets[frames]) > len(content)) {
			t.Errorf("got offsets %v for %d frames in %d bytes", offsets, frames, len(content))
		}
	})
}

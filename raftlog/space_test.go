package raftlog

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// directoryBytes is what the files of a directory take.
func directoryBytes(t *testing.T, dir string) int64 {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	sum := int64(0)
	for _, f := range files {
		if info, err := f.Info(); err == nil { // not deleted since
			sum += info.Size()
		}
	}
	return sum
}

// Five times the maximum size of the journal is written. The directory never gets much larger than
// that maximum, although one shard frees nothing.
func TestDirectoryStaysSmall(t *testing.T) {
	const calls, size = 342, 30 << 10 // 4 entries a call: 40 MiB
	for store, maxBytes := range map[string]int64{
		// Two files more than the journal, and one commit before each Reclaim.
		StoreWAL: minJournalBytes + 2*minSegmentBytes + 2*minSegmentBytes,
		// Free pages of the right number in a row have to be found.
		StoreBolt: 2*minJournalBytes + watermarkBytes,
	} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			cfg := Config{Dir: t.TempDir(), Store: store, JournalBytes: minJournalBytes, Fatal: noFatal(t)}
			l, err := Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			idle := run(9, 1, 1, 100<<10, 100<<10, 100<<10, 100, 100)
			mustStore(t, l.Shard(9), idle)
			largest, reclaims := int64(0), 0
			for i := range uint64(calls) {
				shard := uint32(i%3 + 1)
				first := i/3*4 + 1
				mustStore(t, l.Shard(shard), run(shard, first, 1, size, size, size, size))
				select {
				case <-l.Full():
					reclaims++
					for shard := uint32(1); shard <= 3; shard++ {
						if err := l.Shard(shard).DeleteRange(1, first-10); err != nil {
							t.Fatal(err)
						}
					}
					if freed, err := l.Reclaim(unlimited); err != nil || freed < minJournalBytes/2 {
						t.Fatalf("reclaim: freed %d, %v, want half of %d or more", freed, err, minJournalBytes)
					}
				default:
				}
				largest = max(largest, directoryBytes(t, filepath.Join(cfg.Dir, journalDir)))
			}
			if largest > maxBytes || reclaims < calls*4*size/minJournalBytes {
				t.Errorf("the directory had %d bytes, %d reclaims; want at most %d and one for each %d bytes", largest, reclaims, maxBytes, minJournalBytes)
			}
			t.Logf("at most %d bytes, %d reclaims, %+v", largest, reclaims, l.Stats())
			for range 2 {
				want(t, l.Shard(9), idle)
				for shard := uint32(1); shard <= 3; shard++ {
					first, last, err := l.Shard(shard).bounds()
					if err != nil || last < calls/3*4 {
						t.Fatalf("shard %d: last index %d, %v, want %d or more", shard, last, err, calls/3*4)
					}
					sizes := make([]int, last+1-first)
					for i := range sizes {
						sizes[i] = size
					}
					want(t, l.Shard(shard), run(shard, first, 1, sizes...))
				}
				mustClose(t, l)
				if l, err = Open(cfg); err != nil {
					t.Fatal(err)
				}
			}
			mustClose(t, l)
		})
	}
}

func TestWorth(t *testing.T) {
	for name, c := range map[string]struct {
		limit int64
		sizes []uint32
		live  []uint32
		want  int
	}{
		"nothing":              {1000, nil, nil, 0},
		"only a head":          {1000, []uint32{markBytes}, []uint32{0}, 0},
		"all dead":             {1000, []uint32{100, 100, 100}, []uint32{0, 0, 0}, 3},
		"all live":             {100, []uint32{100, 100, 100}, []uint32{100, 100, 100}, 0},
		"small, dead prefix":   {1000, []uint32{100, 100, 100}, []uint32{0, 0, 100}, 2},
		"a quarter is cheap":   {1000, []uint32{100, 100, 100}, []uint32{0, 50, 90}, 2},
		"a bit more is not":    {1000, []uint32{100, 100, 100}, []uint32{0, 51, 90}, 1},
		"a live end stays":     {1000, []uint32{900, 100, 100}, []uint32{0, 90, 100}, 1},
		"dead behind live":     {1000, []uint32{100, 100, 1000}, []uint32{80, 60, 100}, 3},
		"down to half":         {500, []uint32{100, 100, 100, 100, 100}, []uint32{50, 50, 50, 0, 50}, 4},
		"no more than needed":  {700, []uint32{100, 100, 100, 100, 100}, []uint32{50, 50, 50, 50, 50}, 3},
		"much is live":         {100, []uint32{100, 100, 100, 100, 100}, []uint32{40, 40, 40, 40, 40}, 5},
		"down to 5/4 of live":  {100, []uint32{100, 100, 100, 100}, []uint32{50, 50, 50, 50}, 3},
		"not worth the head":   {1000, []uint32{30, 100}, []uint32{0, 100}, 0},
		"just worth the head":  {1000, []uint32{38, 100}, []uint32{0, 100}, 1},
		"one byte below worth": {1000, []uint32{37, 100}, []uint32{0, 100}, 0},
	} {
		if got := (tally{first: 7, sizes: c.sizes, live: c.live}).deletable(c.limit); got != c.want {
			t.Errorf("%s: got %d records, want %d", name, got, c.want)
		}
	}
}

func isFull(l *Log) bool {
	select {
	case <-l.Full():
		return true
	default:
		return false
	}
}

// Full gets a token when the journal is too large, again when it has grown by
// an eighth, and after a Reclaim that could not free much only when the rest
// has doubled.
func TestFull(t *testing.T) {
	l := startTest(t, Config{}, newMemJournal())
	defer mustClose(t, l)
	const frame = 1000
	l.mu.Lock()
	l.limit = 20 * frame
	l.mu.Unlock()
	s, next := l.Shard(1), uint64(3) // index 3, 6, ... have no extensions
	// grow writes n entries and returns after which of them, from 1 on, Full got a
	// token.
	grow := func(n int) (full []int) {
		for i := 1; i <= n; i++ {
			mustStore(t, s, []*raft.Log{entryOf(1, next, 1, frame-entryFixedBytes-8*int(min(next%3, 1)))})
			next++
			if isFull(l) {
				full = append(full, i)
			}
		}
		return full
	}
	reclaim := func(want int64) {
		t.Helper()
		mustStore(t, l.Shard(2), run(2, next, 1, 10))
		l.full <- struct{}{} // older tokens are obsolete then
		if freed, err := l.Reclaim(unlimited); err != nil || freed < want {
			t.Fatalf("reclaim: freed %d, %v, want %d or more", freed, err, want)
		}
		if isFull(l) {
			t.Error("right after a reclaim: Full has a token")
		}
	}
	check := func(when string, got []int, want ...int) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: Full asked after entries %v, want %v", when, got, want)
		}
	}
	check("the first time", grow(30), 21, 24, 27, 30)
	reclaim(0) // all is live: 30, and a small one
	check("after a reclaim of nothing", grow(30))
	check("when it has doubled", grow(4), 1, 4)
	if err := s.DeleteRange(1, next-2); err != nil { // one is left, and two small ones
		t.Fatal(err)
	}
	reclaim(60 * frame)
	if size := l.Stats(); size.Journal > 20*frame/2 || size.Live > 2*frame {
		t.Errorf("after a reclaim: got %+v, want at most %d and %d", size, 20*frame/2, 2*frame)
	}
	check("after a reclaim of nearly all", grow(19), 19)
}

// A generation that ended is forgotten, and the next one does not see its
// entries, whether or not they are still in the journal.
func TestDrop(t *testing.T) {
	for name, reclaim := range map[string]bool{"with its records": false, "without": true} {
		t.Run(name, func(t *testing.T) {
			j := newMemJournal()
			l := startTest(t, Config{}, j)
			reopen := func() {
				mustClose(t, l)
				l = startTest(t, Config{}, j)
			}
			gone := l.Shard(1)
			stays := l.Shard(2)
			emptied := l.Shard(3)
			if got := l.Shards(); len(got) != 0 {
				t.Errorf("shards: got %v, want none: nothing was written", got)
			}
			mustStore(t, gone, run(1, 1, 1, 100, 100, 100))
			mustStore(t, stays, run(2, 1, 1, 100))
			mustStore(t, emptied, run(3, 1, 1, 100))
			if err := emptied.DeleteRange(1, 1); err != nil {
				t.Fatal(err)
			}
			if got := l.Shards(); !slices.Equal(got, []uint32{1, 2, 3}) {
				t.Errorf("shards: got %v, want 1, 2 and 3", got)
			}
			if err := gone.Drop(); err != nil {
				t.Fatal(err)
			}
			wantDropped(t, gone)
			back := replica{1, 2}
			left := []uint32{2, 3}
			if reclaim {
				if _, err := l.Reclaim(unlimited); err != nil {
					t.Fatal(err)
				}
				left = []uint32{2}
			}
			for range 2 {
				if got := l.Shards(); !slices.Equal(got, left) {
					t.Errorf("shards: got %v, want %v", got, left)
				}
				if s := l.Shard(1); s.replica != back || s != l.Shard(1) {
					t.Errorf("after a drop: got %+v, want %+v, and the same again", s.replica, back)
				}
				want(t, l.Shard(1), nil)
				reopen()
				if reclaim {
					back.generation = 1 // there are no old entries
				}
			}
			wantDropped(t, gone)
			mustStore(t, l.Shard(1), run(1, 2, 9, 10))
			want(t, l.Shard(1), run(1, 2, 9, 10))
			reopen()
			if s := l.Shard(1); s.replica != back {
				t.Errorf("with an entry, reopened: got %+v, want %+v", s.replica, back)
			}
			want(t, l.Shard(1), run(1, 2, 9, 10))
			want(t, l.Shard(2), run(2, 1, 1, 100))
			want(t, l.Shard(3), nil)
			mustClose(t, l)
		})
	}
}

func TestAFullDiskDoesNotWaitForTheJournalToDouble(t *testing.T) {
	t.Parallel()
	l, err := Open(Config{Dir: t.TempDir(), JournalBytes: minJournalBytes, Fatal: noFatal(t)})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, l.Close()) }()
	sixteenth := []int{minJournalBytes / 16}
	mustStore(t, l.Shard(1), run(1, 1, 1, slices.Repeat(sixteenth, 12)...))
	_, err = l.Reclaim(unlimited) // it keeps all entries
	testkit.Must(t, err)
	l.SignalIfOverLimit()
	within := len(l.Full())
	mustStore(t, l.Shard(1), run(1, 13, 1, slices.Repeat(sixteenth, 8)...))
	unasked := len(l.Full())
	l.SignalIfOverLimit()
	if within != 0 || unasked != 0 || len(l.Full()) != 1 {
		t.Errorf("tokens: %d within the limit, %d beyond it, %d when asked; want 0, 0 and 1", within, unasked, len(l.Full()))
	}
}

func TestStaggeredJournalsFillAtDifferentSizes(t *testing.T) {
	const entries = 32 // fill the journal
	seen := make(map[uint64]bool)
	for try := 0; try < 20 && len(seen) < 2; try++ {
		l := startTest(t, Config{JournalBytes: minJournalBytes, Stagger: true}, newMemJournal())
		stored := uint64(0)
		for ; !isFull(l); stored++ {
			mustStore(t, l.Shard(1), run(1, stored+1, 1, minJournalBytes/entries))
		}
		mustClose(t, l)
		if stored < entries*3/4 || stored > entries {
			t.Fatalf("the journal is full after %d entries, want %d to %d", stored, entries*3/4, entries)
		}
		seen[stored] = true
	}
	if len(seen) < 2 {
		t.Errorf("all journals are full after %v entries", seen)
	}
}

package raftlog

import (
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// Shards change, are read and dropped while the journal is reclaimed all the
// time, and whenever a crash interrupts that, the same logs are left.
func TestReclaimUnderLoad(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	const shards, changes = 4, 400
	j := newCrashJournal()
	j.watch(37)
	cfg := Config{CacheBytes: 200 << 10, Fatal: noFatal(t)}
	l := startTiny(t, cfg, j)
	l.deletePiece = 50
	var writers, others sync.WaitGroup
	var stop atomic.Bool
	models := make([]modelLog, shards+1)
	for shard := uint32(1); shard <= shards; shard++ {
		writers.Go(func() { change(t, l, shard, &models[shard], changes) })
		others.Go(func() {
			for !stop.Load() {
				readAny(t, l.Shard(shard))
			}
		})
	}
	freed := int64(0)
	others.Go(func() {
		for last := false; !last; {
			last = stop.Load() // once more after the writers, which may outrun this goroutine on a busy machine
			n, err := l.Reclaim(unlimited)
			if err != nil {
				t.Errorf("reclaim: %v", err)
				return
			}
			freed += n
		}
	})
	writers.Wait()
	stop.Store(true)
	others.Wait()
	crashes := j.check(t)
	if stats := l.Stats(); crashes < 10 || freed < (stats.Journal+int64(stats.Reclaimed))/4 || stats.Carried == 0 {
		t.Errorf("%d crashes, freed %d of %+v: want 10, a quarter of the bytes and some carried", crashes, freed, stats)
	}
	for range 2 {
		for shard := uint32(1); shard <= shards; shard++ {
			want(t, l.Shard(shard), models[shard].entries)
		}
		mustClose(t, l)
		last := l.LastRecord()
		l = startTiny(t, cfg, j)
		if got := l.LastRecord(); got != last || got != l.seq {
			t.Errorf("the last record was %d and is %d after a restart, want %d", last, got, l.seq)
		}
	}
	mustClose(t, l)
}

// change makes so many changes of all kinds to one shard.
func change(t *testing.T, l *Log, shard uint32, m *modelLog, changes int) {
	rng := rand.New(rand.NewPCG(uint64(shard), 1))
	for term := uint64(1); term <= uint64(changes); term++ {
		s := l.Shard(shard)
		first, last := m.bounds()
		at := last + 1
		var err error
		switch kind := rng.IntN(20); {
		case kind == 0:
			err = s.Drop()
			m.entries = nil
		case kind <= 2 && last != 0: // a cut
			at = last - rng.Uint64N(min(last-first+1, 4))
			err = s.DeleteRange(at, last)
			m.keep(0, at)
		case kind <= 5 && last > first: // a trim
			to := first + rng.Uint64N(last-first)
			err = s.DeleteRange(first, to)
			m.keep(to+1, last+1)
		default:
			if kind == 6 {
				at += 1 + rng.Uint64N(5) // beyond a gap
				m.entries = nil
			} else if kind == 7 && last != 0 {
				at = last - rng.Uint64N(min(last-first+1, 4)) // over the end
				m.keep(0, at)
			}
			entries := run(shard, at, term, rng.IntN(300), rng.IntN(6000), 0)
			err = s.StoreLogs(entries)
			m.entries = append(m.entries, entries...)
		}
		if err != nil {
			t.Errorf("shard %d term %d: %v", shard, term, err)
			return
		}
	}
}

// readAny reads some entry, which may have been deleted, but must not be
// unreadable: that would be fatal.
func readAny(t *testing.T, s *Shard) {
	first, last, err := s.bounds()
	if err != nil || last == 0 {
		return
	}
	index := first + rand.Uint64N(last-first+1)
	var e raft.Log
	err = s.GetLog(index, &e)
	if err == raft.ErrLogNotFound || err == ErrDropped { // unwrapped
		return
	}
	if err != nil || e.Index != index || !sameEntry(&e, entryOf(s.replica.shard, index, e.Term, len(e.Data))) {
		t.Errorf("%+v: read %d: got index %d, %v", s.replica, index, e.Index, err)
	}
}

// brokenDelete fails to delete, or leaves records behind without an error.
type brokenDelete struct {
	memJournal
	err error
}

func (b brokenDelete) DeleteRange(first, last uint64) error {
	if b.err != nil {
		return b.err
	}
	return b.memJournal.DeleteRange(first, last-1)
}

// A deletion that fails, or that leaves an old record behind, is a failed write,
// and so is a live entry that cannot be read when it has to be carried.
func TestReclaimPoisons(t *testing.T) {
	for name, c := range map[string]struct {
		journal journal
		want    string
	}{
		"deletion fails":    {brokenDelete{newMemJournal(), errDisk}, "delete records 1 to 2: disk on fire"},
		"deletion leaves 2": {brokenDelete{newMemJournal(), nil}, "delete records 1 to 2: first record is 2, want 3"},
		"read fails":        {unreadableJournal{newMemJournal()}, "carry forward: record 1: disk on fire"},
	} {
		t.Run(name, func(t *testing.T) {
			fatal := make(chan error, 2)
			l := startTest(t, Config{Fatal: func(err error) { fatal <- err }}, c.journal)
			s := l.Shard(1)
			mustStore(t, s, run(1, 1, 1, 1000, 1000, 1000, 1000, 1000))
			if err := s.DeleteRange(1, 4); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if _, err := l.Reclaim(unlimited); err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want an error with %q", err, c.want)
				}
			}
			if err := s.StoreLog(entryOf(1, 6, 1, 10)); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("append: got %v, want an error with %q", err, c.want)
			}
			mustClose(t, l) // callers get the error before Fatal is called
			if len(fatal) != 1 {
				t.Errorf("Fatal was called %d times, want once", len(fatal))
			}
		})
	}
}

// forgetfulJournal stores records and then reports them as missing.
type forgetfulJournal struct{ memJournal }

func (forgetfulJournal) GetLog(uint64, *raft.Log) error { return raft.ErrLogNotFound }

// A record that is deleted while it is read is no failure: its entries moved.
func TestReadDuringReclaim(t *testing.T) {
	j := &hookedJournal{memJournal: newMemJournal()}
	l := startTest(t, Config{CacheBytes: 1}, j)
	defer mustClose(t, l)
	s := l.Shard(1)
	entries := run(1, 1, 1, 1000, 1000, 1000, 1000, 1000, 1000)
	mustStore(t, s, entries)
	if err := s.DeleteRange(1, 5); err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	j.before = func() {
		once.Do(func() {
			j.before = nil
			if freed, err := l.Reclaim(unlimited); err != nil || freed <= 0 {
				t.Errorf("reclaim: freed %d, %v, want some", freed, err)
			}
		})
	}
	want(t, s, entries[5:])
	j.before = func() {
		j.before = nil
		if err := s.DeleteRange(6, 6); err != nil {
			t.Error(err)
		}
		if _, err := l.Reclaim(unlimited); err != nil {
			t.Error(err)
		}
	}
	if err := s.GetLog(6, &raft.Log{}); err != raft.ErrLogNotFound { // raft compares so
		t.Errorf("deleted while it is read: got %v, want ErrLogNotFound itself", err)
	}
}

// hookedJournal calls before, if set, before a record is read.
type hookedJournal struct {
	memJournal
	before func()
	closed atomic.Bool
}

func (h *hookedJournal) Close() error {
	h.closed.Store(true)
	return h.memJournal.Close()
}

func (h *hookedJournal) GetLog(seq uint64, e *raft.Log) error {
	if h.before != nil {
		h.before()
	}
	return h.memJournal.GetLog(seq, e)
}

// Close waits for a Reclaim, which ends early, and a later one does nothing.
func TestCloseEndsReclaim(t *testing.T) {
	j := &hookedJournal{memJournal: newMemJournal()}
	l := startTest(t, Config{CacheBytes: 1}, j)
	s := l.Shard(1)
	mustStore(t, s, run(1, 1, 1, 1000, 1000, 1000, 1000, 1000))
	if err := s.DeleteRange(1, 4); err != nil {
		t.Fatal(err)
	}
	closed := make(chan error, 1)
	j.before = func() {
		go func() { closed <- l.Close() }()
		<-l.done // now Close has nothing else to wait for
		for range 100_000 {
			if j.closed.Load() {
				t.Error("Close goes on while a Reclaim reads the journal")
				return
			}
			runtime.Gosched()
		}
	}
	for range 2 {
		if _, err := l.Reclaim(unlimited); err != ErrClosed { // unwrapped
			t.Errorf("got %v, want ErrClosed", err)
		}
	}
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	if first, err := j.FirstIndex(); err != nil || first != 1 {
		t.Errorf("the journal begins at record %d, %v, want 1", first, err)
	}
}

package raftlog

import (
	"bytes"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

// crashJournal is an in-memory journal. It can record the crash state after each
// change, and the full history of writes.
type crashJournal struct {
	mu    sync.Mutex // guards what follows
	kept  memRecords // what is in the journal
	all   memRecords // and what was deleted from it too
	every int        // remember every so many changes, 0 = none
	count int
	left  []crashed
}

// memRecords are the records of a journal, by number.
type memRecords map[uint64][]byte

// readJournal is a journal that is only read.
type readJournal struct{ memRecords }

func (readJournal) StoreLog(*raft.Log) error          { panic("not used") }
func (readJournal) StoreLogs([]*raft.Log) error       { panic("not used") }
func (readJournal) DeleteRange(first, _ uint64) error { panic("not used") }

// crashed is a journal and the same without any deletion.
type crashed struct{ kept, all memRecords }

func newCrashJournal() *crashJournal {
	return &crashJournal{kept: make(memRecords), all: make(memRecords)}
}

func (j *crashJournal) FirstIndex() (uint64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.kept.first(), nil
}

func (j *crashJournal) LastIndex() (uint64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.kept.last(), nil
}

func (j *crashJournal) GetLog(seq uint64, e *raft.Log) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.kept.get(seq, e)
}

func (j *crashJournal) StoreLogs(logs []*raft.Log) error { panic("not used") }
func (j *crashJournal) Close() error                     { return nil }

func (j *crashJournal) StoreLog(e *raft.Log) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	data := bytes.Clone(e.Data) // the log writes its next record there
	j.kept[e.Index], j.all[e.Index] = data, data
	j.changed()
	return nil
}

func (j *crashJournal) DeleteRange(first, last uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for seq := first; seq <= last; seq++ {
		delete(j.kept, seq)
	}
	j.changed()
	return nil
}

func (j *crashJournal) changed() {
	j.count++
	if j.every != 0 && j.count%j.every == 0 {
		j.left = append(j.left, crashed{maps.Clone(j.kept), maps.Clone(j.all)})
	}
}

func (j *crashJournal) watch(every int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.every = every
}

// restart drops the memory of deleted records. A reopened log may count
// generations from 1 again, which a log that has all records would refuse.
func (j *crashJournal) restart() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.all = maps.Clone(j.kept)
}

func (j *crashJournal) bytes() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	sum := int64(0)
	for _, record := range j.kept {
		sum += int64(len(record))
	}
	return sum
}

// check fails if the logs after a crash differ from those of a journal that never
// deletes anything, and so verifies every frame.
func (j *crashJournal) check(t failer) int {
	t.Helper()
	j.mu.Lock()
	left := j.left
	j.left, j.every = nil, 0
	j.mu.Unlock()
	for _, c := range left {
		kept, all := rebuilt(t, c.kept), rebuilt(t, c.all)
		for shard, s := range all.shards {
			wantSame(t, kept.Shard(shard), s)
		}
		if kept.stats.Live != all.stats.Live || len(kept.shards) > len(all.shards) {
			t.Fatalf("records %d to %d: got %d live bytes of %d shards, want %d of %d", c.kept.first(), c.kept.last(),
				kept.stats.Live, len(kept.shards), all.stats.Live, len(all.shards))
		}
	}
	return len(left)
}

// rebuilt is a log that can only be read.
func rebuilt(t failer, r memRecords) *Log {
	t.Helper()
	cfg, err := Config{Dir: "unused"}.withDefaults()
	if err != nil {
		t.Fatalf("%v", err)
	}
	l := newLog(cfg, readJournal{r})
	if err := l.rebuild(); err != nil {
		t.Fatalf("records %d to %d: %v", r.first(), r.last(), err)
	}
	return l
}

func wantSame(t failer, got, want *Shard) {
	t.Helper()
	first, last := want.positions.bounds()
	if f, l := got.positions.bounds(); f != first || l != last {
		t.Fatalf("%+v: got entries %d to %d, want %d to %d", got.replica, f, l, first, last)
	}
	if last != 0 && got.replica != want.replica {
		t.Fatalf("got %+v, want %+v", got.replica, want.replica)
	}
	for index := first; index <= last && index != 0; index++ {
		if a, b := readBack(t, got, index), readBack(t, want, index); !sameEntry(&a, &b) {
			t.Fatalf("%+v index %d: got an entry of term %d, want term %d, or other content", got.replica, index, a.Term, b.Term)
		}
	}
}

func readBack(t failer, s *Shard, index uint64) raft.Log {
	t.Helper()
	var e raft.Log
	where, err := s.where(index)
	if err == nil {
		err = s.readEntry(index, where, &e)
	}
	if err != nil {
		t.Fatalf("%+v index %d: %v", s.replica, index, err)
	}
	return e
}

func (r memRecords) first() uint64 {
	first := uint64(0)
	for seq := range r {
		if first == 0 || seq < first {
			first = seq
		}
	}
	return first
}

func (r memRecords) last() uint64 {
	last := uint64(0)
	for seq := range r {
		last = max(last, seq)
	}
	return last
}

func (r memRecords) get(seq uint64, e *raft.Log) error {
	data, ok := r[seq]
	if !ok {
		return raft.ErrLogNotFound
	}
	*e = raft.Log{Index: seq, Data: data}
	return nil
}

func (r memRecords) FirstIndex() (uint64, error)          { return r.first(), nil }
func (r memRecords) LastIndex() (uint64, error)           { return r.last(), nil }
func (r memRecords) GetLog(seq uint64, e *raft.Log) error { return r.get(seq, e) }
func (r memRecords) Close() error                         { return nil }

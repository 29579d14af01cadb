package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// wantLost fails unless s has the bounds of these entries, and has lost exactly the one at an index.
func wantLost(t *testing.T, s *Shard, entries []*raft.Log, index uint64) {
	t.Helper()
	if first, last, _ := s.bounds(); first != entries[0].Index || last != entries[len(entries)-1].Index {
		t.Fatalf("got entries %d to %d, want %d from %d on", first, last, len(entries), entries[0].Index)
	}
	if got, cause := s.Lost(); got != index || !errors.Is(cause, ErrLost) {
		t.Fatalf("got lost entry %d (%v), want %d", got, cause, index)
	}
	for _, e := range entries {
		var got raft.Log
		err := s.GetLog(e.Index, &got)
		if e.Index == index && !errors.Is(err, ErrLost) || e.Index != index && !sameEntry(&got, e) {
			t.Fatalf("entry %d: got %d bytes, %v; want only entry %d lost", e.Index, len(got.Data), err, index)
		}
	}
}

// flipInJournal flips a bit at an offset from each copy of some bytes in a journal's files.
func flipInJournal(t *testing.T, cfg Config, mark []byte, offset int) {
	t.Helper()
	for path, content := range files(t, filepath.Join(cfg.Dir, journalDir)) {
		for at := 0; bytes.Contains(content[at:], mark); at++ {
			at += bytes.Index(content[at:], mark)
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			testkit.Must(t, err)
			_, err = f.WriteAt([]byte{content[at+offset] ^ 0x40}, int64(at+offset))
			testkit.Must(t, errors.Join(err, f.Close()))
		}
	}
}

func wantDamagedRecords(t *testing.T, l *Log, want ...uint64) {
	t.Helper()
	var got []uint64
	testkit.Must(t, l.Check(0, func(seq uint64, _ int64, damage error) error {
		if damage != nil {
			got = append(got, seq)
		}
		return nil
	}))
	if !slices.Equal(got, want) {
		t.Fatalf("got damaged records %v, want %v", got, want)
	}
}

// purge runs the Reclaim that the log must have asked for.
func purge(t *testing.T, l *Log) {
	t.Helper()
	if len(l.Full()) == 0 {
		t.Fatal("the log has not asked for a Reclaim")
	}
	_, err := l.Reclaim(unlimited)
	testkit.Must(t, err)
}

func TestEveryBitOfARecordCostsAtMostItsEntry(t *testing.T) {
	logs := map[uint32][]*raft.Log{2: run(2, 1, 1, 5, 5), 3: run(3, 1, 1, 5, 5)} // one bit tells them apart
	frames := [][]byte{
		appendEntry(nil, replica{2, 1}, logs[2][0]),
		appendEntry(nil, replica{3, 1}, logs[3][0]),
		appendEntry(nil, replica{2, 1}, logs[2][1]),
		appendEntry(nil, replica{3, 1}, logs[3][1]),
		// No log needs the frames from here on, but their effects must remain.
		appendEntry(nil, replica{3, 1}, entryOf(3, 3, 1, 5)),
		appendMark(nil, kindCut, replica{3, 1}, 3),
		appendEntry(nil, replica{4, 1}, entryOf(4, 1, 1, 5)),
		appendMark(nil, kindDrop, replica{4, 1}, 0),
	}
	summary := summarise(1, slices.Concat(frames...), len(frames))
	for i, b := range frames {
		hit, _ := parseFrame(b)
		for bit := range 8 * len(b) {
			j := newMemJournal()
			b[bit/8] ^= 1 << (bit % 8)
			j.StoreLog(&raft.Log{Index: 1, Data: slices.Concat(frames...), Extensions: summary})
			b[bit/8] ^= 1 << (bit % 8)
			l := startTest(t, Config{}, j)
			for shard := range uint32(5) {
				if i < 4 && shard == hit.replica.shard {
					wantLost(t, l.Shard(shard), logs[shard], hit.index)
					continue
				}
				_, cause := l.Shard(shard).Lost()
				testkit.Must(t, cause)
				want(t, l.Shard(shard), logs[shard])
			}
			mustClose(t, l)
		}
	}
}

func TestDamageOfUnknownOwnerIsRefused(t *testing.T) {
	record := appendEntry(nil, replica{2, 1}, entryOf(2, 1, 1, 5))
	summaries := map[string][]byte{"none": nil, "another record's": summarise(2, record, 1), "damaged": summarise(1, record, 1)}
	summaries["damaged"][2] ^= 1
	record[len(record)-1] ^= 1
	for name, summary := range summaries {
		j := newMemJournal()
		j.StoreLog(&raft.Log{Index: 1, Data: record, Extensions: summary})
		cfg, _ := Config{Dir: "unused"}.withDefaults()
		if l, err := start(newLog(cfg, j), cfg); err == nil {
			t.Errorf("summary: %s: the log opened", name)
			mustClose(t, l)
		}
	}
}

func TestLostEntryOutlivesItsRecord(t *testing.T) {
	for _, store := range []string{StoreWAL, StoreBolt} {
		for _, finder := range []string{"start", "read", "check"} {
			t.Run(store+"/"+finder, func(t *testing.T) {
				cfg := Config{Dir: t.TempDir(), Store: store, CacheBytes: 1}
				l := mustOpenSmall(t, cfg)
				defer func() { mustClose(t, l) }()
				restart := func() {
					mustClose(t, l)
					l = mustOpenSmall(t, cfg)
				}
				entries, others := run(1, 4, 1, 50, 50, 50), run(2, 1, 1, 50)
				mustStore(t, l.Shard(2), others)
				mustStore(t, l.Shard(1), entries) // damage in the last record looks like a torn write
				flipInJournal(t, cfg, entries[1].Data, 0)
				switch finder {
				case "start":
					restart()
				case "read":
					l.Shard(1).GetLog(5, new(raft.Log))
				case "check":
					wantDamagedRecords(t, l, 2)
				}
				purge(t, l)
				for range 2 {
					wantLost(t, l.Shard(1), entries, 5)
					want(t, l.Shard(2), others)
					wantDamagedRecords(t, l)
					if !l.Shard(1).MayBeConfiguration(5) || len(l.Full()) > 0 {
						t.Fatal("the tombstone has lost its type, or asks for another Reclaim")
					}
					restart()
				}
				testkit.Must(t, l.Shard(1).DeleteRange(0, 5))
				purge(t, l)
				restart()
				want(t, l.Shard(1), entries[2:])
				if l.tombstone != 0 {
					t.Errorf("record %d has a tombstone, which prevents a downgrade", l.tombstone)
				}
			})
		}
	}
}

func TestCheckBypassesTheCacheWhichRepairsTheRecord(t *testing.T) {
	cfg := Config{Dir: t.TempDir()}
	l, entries := mustOpenSmall(t, cfg), run(1, 1, 1, 50)
	mustStore(t, l.Shard(1), entries)
	flipInJournal(t, cfg, appendEntry(nil, replica{1, 1}, entries[0]), -4) // the record's number
	wantDamagedRecords(t, l, 1)
	purge(t, l)
	mustClose(t, l)
	l = mustOpenSmall(t, cfg)
	want(t, l.Shard(1), entries)
	mustClose(t, l)
}

func TestCheckReportsWhatPreventsARestart(t *testing.T) {
	for _, back := range []int{walFrameBytes, walFrameBytes + walHeaderBytes} {
		cfg := Config{Dir: t.TempDir()}
		l, entries := mustOpenSmall(t, cfg), run(1, 1, 1, 50)
		defer mustClose(t, l)
		mustStore(t, l.Shard(1), entries)
		flipInJournal(t, cfg, appendEntry(nil, replica{1, 1}, entries[0]), -4-back)
		if l.Check(0, func(uint64, int64, error) error { return nil }) == nil {
			t.Error("got no error for a damaged header in the open segment")
		}
	}
}

func TestMissingRecordCostsItsEntries(t *testing.T) {
	l, entries := startTest(t, Config{CacheBytes: 1}, forgetfulJournal{newMemJournal()}), run(1, 1, 1, 50)
	defer mustClose(t, l)
	mustStore(t, l.Shard(1), entries)
	if err := l.Shard(1).GetLog(1, new(raft.Log)); errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("got %v, which looks like a trimmed entry", err)
	}
	purge(t, l)
	wantLost(t, l.Shard(1), entries, 1)
}

// Once the torn write is erased, the damaged record is the last one, which raft-wal would discard.
func TestDamageBeforeATornWriteIsNoticed(t *testing.T) {
	s := save(t, 50, 50, 50)
	at := s.recordAt(t)
	s.content[at[1]+80] ^= 1
	clear(s.content[at[2]+50:])
	l := mustOpenSmall(t, s.damaged(t, s.content))
	defer mustClose(t, l)
	wantLost(t, l.Shard(1), s.entries[:2], 2)
}

func TestOnlyTheSameEntryRestoresALostOne(t *testing.T) {
	s := save(t, 50, 50, 50)
	s.content[s.recordAt(t)[1]+80] ^= 1
	cfg := s.damaged(t, s.content)
	l := mustOpenSmall(t, cfg)
	purge(t, l)
	for _, other := range [][]byte{
		nil,
		appendEntry(nil, replica{1, 1}, entryOf(1, 2, 2, 50)),
		appendEntry(nil, replica{1, 1}, s.entries[2]),
		appendEntry(nil, replica{2, 1}, s.entries[1]),
	} {
		if l.Shard(1).Restore(other) == nil {
			t.Fatalf("%x was accepted", other)
		}
	}
	testkit.Must(t, l.Shard(1).Restore(appendEntry(nil, replica{1, 7}, s.entries[1])))
	mustClose(t, l)
	l = mustOpenSmall(t, cfg)
	defer mustClose(t, l)
	want(t, l.Shard(1), s.entries)
}

func TestFailingDiskFailsTheCheckAndCostsNoEntry(t *testing.T) {
	l := startTest(t, Config{}, unreadableJournal{newMemJournal()})
	defer mustClose(t, l)
	l.dir = t.TempDir()
	mustStore(t, l.Shard(1), run(1, 1, 1, 50))
	if err := l.Check(0, func(uint64, int64, error) error { return nil }); err == nil || l.Stats().Damaged > 0 {
		t.Errorf("got %v and %d damaged records, want only an error", err, l.Stats().Damaged)
	}
}

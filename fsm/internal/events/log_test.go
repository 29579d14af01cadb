package events

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

// write adds an entry that sets a key of bucket 1, to a log that keeps two chunks.
func write(l *Log, key string, row []byte) {
	index := l.Newest() + 1
	b := l.Begin(index)
	b.Add(&Event{Index: index, Bucket: 1, Key: []byte(key), Row: row})
	b.Commit(2 * ChunkBytes)
}

var filler = bytes.Repeat([]byte("v"), 1000)

// evictEvents writes other keys until the log has dropped all earlier events.
func evictEvents(l *Log) {
	for range 300 {
		write(l, "others/a", filler)
	}
}

// read returns the events of a prefix after an index; ok is false if they are gone.
func read(l *Log, prefix string, after uint64) (found []Event, to uint64, ok bool) {
	s := l.Subscribe(Request{Bucket: 1, Prefix: prefix, After: after, Wake: func(bool) {}, Visit: func(e Event) bool {
		found = append(found, e)
		return true
	}})
	if s == nil {
		return nil, 0, false
	}
	to = s.End()
	return found, to, true
}

func wantNoLists(t *testing.T, l *Log) {
	t.Helper()
	if len(l.shared.buckets) > 0 || l.shared.bytes != 0 {
		t.Errorf("%d buckets have lists, with %d bytes, want none", len(l.shared.buckets), l.shared.bytes)
	}
}

// A subscriber that is slow to return misses nothing, although all events of that time have been dropped,
// unless it was away for too long.
func TestSubscribersComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := new(Log)
		read(l, "ann/", 0)
		write(l, "ann/1", []byte("x"))
		evictEvents(l)
		if found, to, _ := read(l, "ann/", 0); len(found) != 1 || string(found[0].Row) != "x" || to != l.Newest() {
			t.Errorf("after a short time: got %d events up to %d, want 1 up to %d", len(found), to, l.Newest())
		}
		time.Sleep(maxIdleTime + time.Second)
		evictEvents(l)
		if _, _, ok := read(l, "ann/", 0); ok {
			t.Error("after a long time, the events are still there")
		}
		wantNoLists(t, l)
	})
}

func TestAPollingWatcherDoesNotKeepOtherListsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := new(Log)
		read(l, "active/", 0)
		read(l, "abandoned/", 0)
		for range 30 {
			time.Sleep(maxIdleTime / 10)
			read(l, "active/", 0)
			write(l, "other", []byte("x"))
		}
		if queued, kept := l.shared.idle.Len(), l.shared.buckets[1].find("abandoned/") != nil; queued != 1 || kept {
			t.Errorf("%d lists are queued, and the abandoned one is kept: %t; want only the active one", queued, kept)
		}
	})
}

func TestADroppedBucketHasNoLists(t *testing.T) {
	l := new(Log)
	read(l, "", 0)
	write(l, "a", []byte("x"))
	b := l.Begin(2)
	b.DropBucket(1)
	b.Commit(2 * ChunkBytes)
	wantNoLists(t, l)
}

// Chunks are reused, but not those from which a subscriber has received events.
func TestReceivedEventsNeverChange(t *testing.T) {
	l, row := new(Log), bytes.Repeat([]byte("x"), 1000)
	for range 100 { // two chunks
		write(l, "ann/1", row)
	}
	found, _, _ := read(l, "ann/", 0)
	evictEvents(l)
	if len(found) != 100 {
		t.Fatalf("got %d events, want 100", len(found))
	}
	for _, e := range found {
		if string(e.Key) != "ann/1" || !bytes.Equal(e.Row, row) {
			t.Fatalf("event %d has become %q = %.10q", e.Index, e.Key, e.Row)
		}
	}
}

// Dropping the events of other buckets takes nothing from a subscriber, even one that is new here.
func TestUnchangedBucketMissesNothing(t *testing.T) {
	l := new(Log)
	l.Restart(5, 0)
	want := func(after uint64, resumes bool) {
		t.Helper()
		evictEvents(l)
		l.WakeAll() // drops the shared lists
		if s := l.Subscribe(Request{Bucket: 2, After: after, Wake: func(bool) {}}); (s != nil) != resumes {
			t.Errorf("after %d: resumes: %t, want %t", after, s != nil, resumes)
		}
	}
	want(4, false)
	want(5, true)
	changed := l.Newest() + 1
	b := l.Begin(changed)
	b.Add(&Event{Index: changed, Bucket: 2})
	b.Commit(2 * ChunkBytes)
	want(changed-1, false)
	want(changed, true)
}

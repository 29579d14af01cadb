package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// changesAfter returns the key and the first byte of each change.
func changesAfter(d *Data, index uint64) (all []string, err error) {
	c := d.Changes(index)
	if c.Entries == nil {
		return nil, ErrEventsGone
	}
	for entry := range c.Entries {
		for i := range entry {
			err = errors.Join(err, c.Value(&entry[i], func(value []byte) error {
				all = append(all, fmt.Sprintf("%s=%.1s", entry[i].Key, value))
				return nil
			}))
		}
	}
	return all, err
}

func TestShardsShareTheBacklog(t *testing.T) {
	s := openWith(t, vfs.NewMem(), Config{EventBytes: 256 << 10})
	defer closeStore(t, s)
	first, second := leading(t, s, 1), leading(t, s, 2)
	write := func(d *Data, n int) {
		for range n {
			mustApply(t, d, set(d.Position().Index+1, 1, "k", strings.Repeat("v", 8000)))
		}
	}
	want := func(d *Data, kept bool) {
		t.Helper()
		if _, err := changesAfter(d, 1); (err == nil) != kept {
			t.Errorf("shard %d: got %v, want all changes: %t", d.shard, err, kept)
		}
		a, _ := first.events.Usage()
		b, _ := second.events.Usage()
		if limit := s.backlogBytes() + 2*events.ChunkBytes; a+b > limit {
			t.Errorf("the events take %d bytes, want at most %d", a+b, limit)
		}
	}
	s.KeepChanges(1, nil)
	write(first, 120) // three quarters of the backlog
	want(first, true)
	s.KeepChanges(1, map[sharding.Shard]uint64{1: first.Position().Index})
	write(second, 120)
	want(second, true)
	write(second, 120)
	want(second, false)
	for range 60_000 { // entries without events
		batch := first.events.Begin(first.events.Newest())
		first.rec.Time++
		batch.Mark(Mark{Index: first.rec.Index, Time: first.rec.Time})
		batch.CommitAll(0)
	}
	s.trimBacklog()
	want(first, false)
}

func TestLargeValuesStayUntilAllArchivesHaveThem(t *testing.T) {
	var diskLow atomic.Bool
	s := openWith(t, vfs.NewMem(), Config{EventBytes: 128 << 10, maxCopiedBytes: 1, DiskLow: diskLow.Load})
	defer closeStore(t, s) // fails if a snapshot stays open
	d := leading(t, s, 1)
	large := func(letter string) string { return strings.Repeat(letter, 100<<10) }
	s.KeepChanges(1, nil)
	mustApply(t, d, set(2, 1, "k", large("a")), set(3, 1, "k", large("b")))
	run1(t, d, changeAll([]string{"k", "k"}, kv.Change{Do: kv.ChangeTTL, TTL: time.Hour}))
	mustApply(t, d, set(5, 1, "k", large("c")))
	mustApply(t, d, del(6, 1, "k"))
	want := func(after uint64, changes ...string) {
		t.Helper()
		got, err := changesAfter(d, after)
		if changes == nil && !errors.Is(err, ErrEventsGone) || changes != nil && (err != nil || !slices.Equal(got, changes)) {
			t.Errorf("after entry %d: got %q, %v, want %q", after, got, err, changes)
		}
	}
	s.KeepChanges(2, map[sharding.Shard]uint64{1: 6})
	want(1, "k=a", "k=b", "k=b", "k=c", "k=")
	s.KeepChanges(1, map[sharding.Shard]uint64{1: 4})
	want(3)
	want(4, "k=c", "k=")
	diskLow.Store(true)
	s.KeepChanges(1, nil)
	want(4)
	diskLow.Store(false)
	mustApply(t, d, set(7, 1, "k", large("d")))
}

func TestReclaimWaitsUntilPinnedValuesAreArchived(t *testing.T) {
	s := openWith(t, vfs.NewMem(), Config{EventBytes: 128 << 10})
	defer closeStore(t, s)
	w := &shardWriter{t: t, d: leading(t, s, 1)}
	s.KeepChanges(1, nil)
	w.fill(2, "d", 1, 1<<20, 0)
	testkit.Must(t, s.Flush())
	w.apply(codec.AppendDrop(nil, 2))
	if freed, err := s.Reclaim(t.Context()); freed != 0 || err != nil {
		t.Errorf("while the value is pinned, Reclaim returned %d, %v, want 0", freed, err)
	}
	s.KeepChanges(1, map[sharding.Shard]uint64{1: w.d.Position().Index})
	testkit.Await(t, "the value's space is free", func() bool {
		_, err := s.Reclaim(t.Context())
		return err == nil && tableBytesOf(s) < 1<<19
	})
}

package fsm

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func fenceAt(generation uint8, allowPlain bool) []byte {
	return AppendFence(nil, catalogue.Fence{Handle: bucketid.Handle(1, generation), AllowPlain: allowPlain, Replaced: !allowPlain})
}

// wantHandles checks reads and writes of bucket 1 with the plain handle, and then with each generation.
func wantHandles(t *testing.T, when string, d *Data, want ...error) {
	t.Helper()
	for generation, class := range want {
		handle := bucketid.Handle(1, uint8(generation))
		if err := d.CheckHandle(handle); !errors.Is(err, class) {
			t.Errorf("%s: reading generation %d: got %v, want %v", when, generation, err, class)
		}
		if class != nil {
			class = kv.ErrNoSuchStore
		}
		if r := run1(t, d, codec.AppendDelete(nil, codec.Origin{}, handle, keysOf(d.Slots(), 1))); !errors.Is(r.Err, class) {
			t.Errorf("%s: writing generation %d: got %v, want %v", when, generation, r.Err, class)
		}
	}
}

func TestAShardAcceptsOneGeneration(t *testing.T) {
	gone, early := kv.ErrNoSuchStore, kv.ErrUnavailable
	fs := vfs.NewMem()
	s := openOn(t, fs)
	d := leading(t, s, 1)
	wantHandles(t, "at first", d, nil, nil, early)
	run1(t, d, []byte{codec.CommandVersion, 55, 0, 0x40, 0, 0, 0, 0, 0, 1, 0, 1})
	wantHandles(t, "replaced", d, gone, gone, nil, early)
	run1(t, d, fenceAt(3, true))
	run1(t, d, fenceAt(2, false))
	wantHandles(t, "after a late fence", d, nil, gone, gone, nil)

	other := openMem(t)
	copied := leading(t, other, 1)
	install(t, other, 1, streamed(t, d))
	wantHandles(t, "in a snapshot", copied, nil, gone, gone, nil)

	mustApply(t, d, splitAt(d.Position().Index+1, sharding.Slots/2))
	closeStore(t, s)
	s = openOn(t, fs)
	defer closeStore(t, s)
	d = dataOf(t, s, 1)
	wantHandles(t, "after a restart", d, nil, gone, gone, nil)
	wantHandles(t, "in a child", dataOf(t, s, 2), nil, gone, gone, nil)

	run1(t, d, codec.AppendDrop(nil, 1))
	run1(t, d, fenceAt(4, true))
	if rows, err := rowsOf(t, s, 1, layout.TagFence), d.CheckHandle(bucketid.Handle(1, 3)); len(rows) != 0 || !errors.Is(err, gone) {
		t.Errorf("a dropped bucket has the fences %q and the error %v", rows, err)
	}
}

func TestAFenceSeparatesTheWritesOfABatch(t *testing.T) {
	d := leading(t, openMem(t), 1)
	increment := func(index, seq uint64, generation uint8) Entry {
		return Entry{Index: index, Term: 1, Command: codec.AppendIncrement(nil, codec.Origin{Client: 7, Seq: seq}, bucketid.Handle(1, generation), "n", 1)}
	}
	results := d.Apply([]Entry{increment(2, 1, 1), {Index: 3, Term: 1, Command: fenceAt(2, false)}, increment(4, 2, 1), increment(5, 1, 1), increment(6, 3, 2)})
	wantResult(t, "before the fence", results[0], 1, nil)
	wantResult(t, "after it", results[2], 0, kv.ErrNoSuchStore)
	wantResult(t, "a copy of the first write", results[3], 1, nil)
	wantResult(t, "with the new handle", results[4], 2, nil)
}

func TestAFenceEndsAWatch(t *testing.T) {
	d := leading(t, openMem(t), 1)
	woken := false
	w, err := d.Watch(&Watch{Bucket: bucketid.Handle(1, 1), After: d.FromEvents(), MaxBytes: 1 << 10}, func(now bool) { woken = now })
	testkit.Must(t, err)
	run1(t, d, fenceAt(2, true))
	if _, _, err := w.End(); !woken || !errors.Is(err, kv.ErrNoSuchStore) {
		t.Errorf("woken %v with the error %v, want no such bucket", woken, err)
	}
}

func TestReplacedContentsLeaveTheCache(t *testing.T) {
	s := openCached(t, 16<<20, 1<<20)
	d := leading(t, s, 1)
	mustApply(t, d, set(2, 1, "k", "old"), set(3, 2, "k", "new"))
	testkit.Must(t, s.Flush())
	for _, step := range []struct {
		fence  []byte
		cached bool
	}{{fenceAt(2, false), false}, {fenceAt(3, true), true}, {fenceAt(4, false), false}} {
		run1(t, d, step.fence)
		tend(t, s)
		for bucket, want := range map[uint64]bool{1: step.cached, 2: true} {
			row, _ := inMemory(t, d, bucket, "k") // the write buffer is empty
			if got := row != nil; got != want {
				t.Errorf("after the fence %x, bucket %d is cached: %v, want %v", step.fence, bucket, got, want)
			}
		}
	}
}

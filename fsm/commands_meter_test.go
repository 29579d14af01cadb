package fsm

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const mib = 1 << 20

// work is what applying an entry took, in bytes.
type work struct {
	memory    int // the most that was in use at once, without Pebble's caches and memtables
	written   int // the size of the tables that a flush wrote for it
	allocated int // grows with each value that is read, so it stands for time
}

// unsyncedFS is a file system whose files ignore syncs. A meter writes gigabytes and never crashes, so it would
// spend most of its time waiting for the disk.
type unsyncedFS struct{ vfs.FS }

func (fs unsyncedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

func (fs unsyncedFS) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                { return nil }
func (unsyncedFile) SyncData() error            { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error) { return true, nil }

// meter is a store on a real disk that measures the work of entries. It reads the memory profile of the whole
// process, so its tests must not run in parallel.
type meter struct {
	*Store
	applying bool
	peak     int
}

func openMeter(t *testing.T) *meter {
	testkit.SkipIfShort(t)
	usualRate := runtime.MemProfileRate
	runtime.MemProfileRate = 64 << 10 // the default misjudges 20 MiB of small objects by several MiB
	t.Cleanup(func() { runtime.MemProfileRate = usualRate })
	m := new(meter)
	s, err := Open(Config{Dir: t.TempDir(), FS: unsyncedFS{vfs.Default}, Fatal: func(err error) { t.Error(err) }, measure: func(string) (diskspace.Usage, error) {
		m.sample() // each step of an entry gets here
		return diskspace.Usage{}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeStore(t, s) })
	m.Store = s
	return m
}

func (m *meter) sample() {
	if m.applying {
		inUse, _ := heapOfApply()
		m.peak = max(m.peak, inUse)
	}
}

// heapOfApply returns the memory that calls of Apply have allocated, and how much of it is still in use.
func heapOfApply() (inUse, allocated int) {
	runtime.GC()
	n, _ := runtime.MemProfile(nil, true)
	records := make([]runtime.MemProfileRecord, n+100)
	n, _ = runtime.MemProfile(records, true)
	for _, r := range records[:n] {
		if r.AllocObjects > 0 && allocatedByApply(&r) {
			sampled := 1 - math.Exp(-float64(r.AllocBytes)/float64(r.AllocObjects)/float64(runtime.MemProfileRate))
			inUse += int(float64(r.InUseBytes()) / sampled)
			allocated += int(float64(r.AllocBytes) / sampled)
		}
	}
	return inUse, allocated
}

// stacksOfApply caches the results of allocatedByApply.
var stacksOfApply = make(map[[32]uintptr]bool)

// allocatedByApply leaves out Pebble's caches and memtables, and the meter's own samples.
func allocatedByApply(r *runtime.MemProfileRecord) bool {
	applies, known := stacksOfApply[r.Stack0]
	if !known {
		var stack strings.Builder
		for _, pc := range r.Stack() {
			stack.WriteString(runtime.FuncForPC(pc - 1).Name())
		}
		has := func(name string) bool { return strings.Contains(stack.String(), name) }
		applies = has("fsm.(*machine).") && !has("internal/manual") && !has("fsm.heapOfApply")
		stacksOfApply[r.Stack0] = applies
	}
	return applies
}

// sampled is a state machine that is sampled when its batch is complete.
type sampled struct {
	state
	meter *meter
}

func (s sampled) put(b *rowBatch) error {
	s.meter.sample()
	return s.state.put(b)
}

// measure applies a command as the next entry of a shard, at a time.
func (m *meter) measure(t tb, shard sharding.Shard, now uint64, command []byte) work {
	t.Helper()
	flushed := func() int {
		if err := m.Flush(); err != nil {
			t.Fatalf("flush: %v", err)
		}
		return int(m.db.Metrics().Levels[0].TableBytesFlushed)
	}
	st := m.machineOf(shard)
	applier := st.(interface {
		apply(state, []Entry) []Result
		Position() Position
	})
	written := flushed()
	m.compactLayers(t)
	inUse, allocated := heapOfApply()
	m.applying = true
	m.peak = inUse
	r := applier.apply(sampled{st, m}, []Entry{{Index: applier.Position().Index + 1, Term: 1, Time: now, Command: command}})[0]
	m.applying = false
	var want error
	if codec.KindOf(command) == codec.KindCancel {
		want = kv.ErrNoSpace
	}
	if !errors.Is(r.Err, want) {
		t.Fatalf("%s: got %v, want %v", codec.KindOf(command), r.Err, want)
	}
	_, after := heapOfApply()
	return work{memory: m.peak - inUse, written: flushed() - written, allocated: after - allocated}
}

// compactLayers removes the layers that the meter's own flushes pile up on a busy machine. With more
// than ten, Pebble allocates about 10 KiB for each lookup, however little it reads.
func (m *meter) compactLayers(t tb) {
	const maxLayers = 4 // an entry adds memtables and layers of its own
	if m.db.Metrics().ReadAmp() <= maxLayers {
		return
	}
	if err := m.db.Compact(context.Background(), nil, []byte{0xff}, false); err != nil {
		t.Fatalf("compact: %v", err)
	}
}

func (w work) within(t tb, limit work) {
	t.Helper()
	if w.memory > limit.memory || w.written > limit.written || w.allocated > limit.allocated {
		t.Errorf("the entry took %v, want at most %v", w, limit)
	}
}

func (w work) String() string {
	return fmt.Sprintf("%.1f MiB of memory, %.1f written, %.1f allocated", float64(w.memory)/mib, float64(w.written)/mib, float64(w.allocated)/mib)
}

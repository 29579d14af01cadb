package pebblefs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testkit"
)

// hintFS records up to where its files were asked to write back, and whether the last one reads ahead.
type hintFS struct {
	vfs.FS
	ends       []int64
	sequential bool
}

type hintFile struct {
	vfs.File
	fs *hintFS
}

func (fs *hintFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	return hintFile{f, fs}, err
}

func (fs *hintFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	fs.sequential = slices.Contains(options, vfs.SequentialReadsOption)
	return fs.FS.Open(name)
}

func (f hintFile) SyncTo(end int64) (bool, error) {
	f.fs.ends = append(f.fs.ends, end/tableChunk)
	return false, nil
}

func TestTheDisksQueueIsShortOnlyOnRequest(t *testing.T) {
	for short, want := range map[bool][]int64{false: nil, true: {1, 2, 3}} {
		disk, steps := &hintFS{FS: vfs.NewMem()}, 0
		pacer := Pacer{Spend: func(time.Time, bool) { steps++ }, ShortQueue: func() bool { return short }}
		fs := Chunked(Paced(disk, pacer), func(int, bool) error { return nil })
		f, err := fs.Create("1.sst", vfs.WriteCategoryUnspecified)
		testkit.Must(t, err)
		_, err = f.Write(make([]byte, 3*tableChunk))
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
		f, err = fs.Open("1.sst", vfs.SequentialReadsOption)
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
		if !slices.Equal(disk.ends, want) || disk.sequential == short || steps != 3 {
			t.Errorf("short queue %v: got %d steps and %+v, want 3 steps and the chunks %v", short, steps, disk, want)
		}
	}
}

func TestReadsArePacedOnlyForCompactions(t *testing.T) {
	var steps atomic.Int64
	pacer := Pacer{Spend: func(time.Time, bool) { steps.Add(1) }, ShortQueue: func() bool { return true }}
	fs := Chunked(Paced(vfs.NewMem(), pacer), func(int, bool) error { return nil })
	db, err := pebble.Open("store", &pebble.Options{
		FS: fs, DisableWAL: true, DisableAutomaticCompactions: true, CacheSize: 1, FormatMajorVersion: pebble.FormatValueSeparation,
	})
	testkit.Must(t, err)
	defer db.Close()
	const chunks, valueBytes = 6, 4 << 10
	random, value, b := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes), db.NewBatch()
	for i := range chunks * tableChunk / valueBytes {
		random.Read(value)
		testkit.Must(t, b.Set(fmt.Append(nil, "k", i), value, nil))
	}
	testkit.Must(t, errors.Join(b.Commit(pebble.NoSync), db.Flush()))
	steps.Store(0)
	it, err := db.NewIter(nil)
	testkit.Must(t, err)
	for it.First(); it.Valid(); it.Next() {
	}
	if err := it.Close(); err != nil || steps.Load() > 0 {
		t.Errorf("a scan has %d steps: %v", steps.Load(), err)
	}
	// The rest of the table is virtual, so its compaction begins in the middle of the file.
	testkit.Must(t, db.Excise(t.Context(), pebble.KeyRange{Start: []byte("k"), End: []byte("k15")}))
	testkit.Must(t, db.DeleteRange([]byte("k"), []byte("l"), pebble.NoSync))
	if err := db.Compact(t.Context(), []byte("k"), []byte("l"), false); err != nil || steps.Load() < chunks-1 {
		t.Errorf("dropping %d chunks has %d steps: %v", chunks-1, steps.Load(), err)
	}
}

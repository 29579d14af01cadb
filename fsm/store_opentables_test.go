package fsm

import (
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/host/openfiles"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestOpenTablesFollowFilesAndMemory(t *testing.T) {
	for _, c := range []struct {
		memory      int64
		files, want int
	}{
		{256 << 20, 18432, 1024},
		{0, 18432, 4096},
		{1 << 30, 1 << 29, 4096},
		{256 << 30, 18432, 18432},
		{256 << 30, 128, 128},
	} {
		if got := (Config{Memory: c.memory}).withDefaults().maxOpenTables(c.files); got != c.want {
			t.Errorf("%d bytes and %d files: got %d tables, want %d", c.memory, c.files, got, c.want)
		}
	}
}

// TestManyTablesStayOpen also checks openTableBytes, a quarter of which is for the kernel.
func TestManyTablesStayOpen(t *testing.T) {
	testkit.SkipIfShort(t)
	const tables = 1500
	if openfiles.Current().Tables < 2048 {
		t.Skip("the limit of open files is too low")
	}
	cfg := Config{Dir: t.TempDir(), FS: unsyncedFS{vfs.Default}, CacheBytes: 1}
	s, err := Open(cfg)
	testkit.Must(t, err)
	for keyspace := range sharding.Shard(tables) { // a table ends with its keyspace
		testkit.Must(t, s.db.Set(append(keyspaceRows(keyspace+1).Start, "a pair's key"...), nil, pebble.NoSync))
	}
	testkit.Must(t, s.db.Flush())
	closeStore(t, s)

	cfg.ReadOnly = true // nothing opens tables in the background
	s, err = Open(cfg)
	testkit.Must(t, err)
	defer closeStore(t, s)
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // the first only marks the contents of pools
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	it, err := s.db.NewIter(nil)
	testkit.Must(t, err)
	for valid := it.First(); valid; {
		valid = it.Next()
	}
	testkit.Must(t, it.Close())
	open := s.db.Metrics().FileCache.TableCount
	if open < tables*9/10 { // each processor has its own part of Pebble's limit
		t.Fatalf("%d tables are open, want about %d", open, tables)
	}
	each := (heap() - before) / open // an upper bound: it includes two small cached blocks
	t.Logf("%d open tables take %d bytes each", open, each)
	if each > openTableBytes*3/4 {
		t.Errorf("an open table takes %d bytes of the heap, want at most %d", each, openTableBytes*3/4)
	}
}

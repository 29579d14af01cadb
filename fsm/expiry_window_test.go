package fsm

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// cloudFS counts the operations of a volume below a page cache, which starts empty.
type cloudFS struct {
	vfs.FS
	operations atomic.Int64
}

type cloudFile struct {
	vfs.File
	fs         *cloudFS
	start, end atomic.Int64 // what the last operation has read
}

func (fs *cloudFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return &cloudFile{File: f, fs: fs}, nil
}

func (f *cloudFile) Prefetch(offset, length int64) error {
	if offset < f.start.Load() || offset+length > f.end.Load() {
		f.fs.operations.Add(1)
		f.start.Store(offset)
		f.end.Store(offset + length)
	}
	return nil
}

func (f *cloudFile) ReadAt(b []byte, offset int64) (int, error) {
	_ = f.Prefetch(offset, int64(len(b)))
	return f.File.ReadAt(b, offset)
}

// setRandom writes pairs whose values don't compress.
func (s *sweptShard) setRandom(ttl time.Duration, valueBytes int, keys []string) {
	random, pairs := rand.NewChaCha8([32]byte{}), make([]kv.Pair, len(keys))
	for i, key := range keys {
		pairs[i] = kv.Pair{Key: key, Value: make([]byte, valueBytes)}
		random.Read(pairs[i].Value)
	}
	s.must(s.run(codec.AppendSetFor(nil, codec.Origin{}, 1, ttl, pairs)))
}

// Each pair has a block of its own, so only reading ahead can save operations.
func TestExpiredPairsShareTheirReads(t *testing.T) {
	const pairs = 2000
	disk := &cloudFS{FS: vfs.NewMem()}
	store := openWith(t, disk, Config{ValueCacheBytes: 1})
	defer closeStore(t, store)
	s := newSweptShard(t, store)
	s.sweeper.SmallRounds = true
	s.setRandom(time.Second, tableBlock, keysNamed("k", pairs))
	s.must(store.Flush())
	s.now += 2000
	before := disk.operations.Load()
	s.sweep()
	if operations, removed := disk.operations.Load()-before, store.Stats().ExpiredPairs; removed != pairs || operations > pairs/10 {
		t.Errorf("removed %d pairs with %d operations, want %d with at most %d", removed, operations, pairs, pairs/10)
	}
}

func TestAFollowerDoesNotReadExpiredPairsOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pairs, stride = 2000, 20 // too far apart to read everything between them
		disk := new(slowTables)
		store := openWith(t, errorfs.Wrap(vfs.NewMem(), disk), Config{ValueCacheBytes: 1})
		defer closeStore(t, store)
		s, keys := newSweptShard(t, store), keysNamed("k", pairs)
		s.setRandom(time.Second, tableBlock, keys)
		s.must(store.Flush())
		var rows []layout.ExpiryRow
		for _, key := range keys[:pairs/stride] {
			rows = append(rows, layout.ExpiryRow{Bucket: 1, Key: []byte(key)})
		}
		s.now += 2000
		disk.on.Store(true)
		began := time.Now()
		s.must(s.run(apply.AppendExpire(nil, rows)))
		if took, removed := time.Since(began), store.Stats().ExpiredPairs; removed != pairs/stride || took > 20*time.Millisecond {
			t.Errorf("removed %d pairs in %v of virtual time, want %d in 20 ms", removed, took, pairs/stride)
		}
	})
}

func TestABacklogIsRemovedInSeveralWindows(t *testing.T) {
	testkit.SkipIfShort(t)
	s := newSweptShard(t, openCached(t, 1, 1<<20))
	for batch := range 10 {
		s.must(s.set(uint64(1+batch%2), time.Second, keysNamed(strings.Repeat("k", batch), 2000)...))
	}
	s.now += 2000
	s.must(s.run(s.round()...))
	if w := &s.sweeper.window; !w.overflowed || w.bytes > s.d.store.bufferShare()/heldShare {
		t.Errorf("the first window has %d bytes, and has overflowed: %t", w.bytes, w.overflowed)
	}
	s.sweep()
	if pairs, rows := s.stored(); len(pairs)+rows > 0 {
		t.Errorf("%d pairs and %d rows are left", len(pairs), rows)
	}
}

func TestSweepsCacheNothing(t *testing.T) {
	fs := vfs.NewMem()
	store := openOn(t, fs)
	s := newSweptShard(t, store)
	s.must(s.set(1, time.Hour, keysNamed("k", 100)...))
	s.must(store.Flush())
	closeStore(t, store)
	store = openOn(t, fs)
	defer closeStore(t, store)
	s.d, s.now = dataOf(t, store, 1), s.now+uint64(time.Hour.Milliseconds())+1
	s.sweeper = s.d.NewSweeper()
	if commands, stats := s.round(), store.Stats(); len(commands) != 1 || stats.ValueMisses != 100 || stats.ValuePairs != 0 {
		t.Errorf("got %d commands after %d misses, and %d cached pairs; want 1, 100 and 0", len(commands), stats.ValueMisses, stats.ValuePairs)
	}
}

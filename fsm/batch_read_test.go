package fsm

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// uncachedShard is a shard without caches, which counts the bytes that it reads from files.
type uncachedShard struct {
	*Data
	t    *testing.T
	read atomic.Int64
}

func withUncachedShard(t *testing.T, filtersFit bool, test func(t *testing.T, u *uncachedShard)) {
	synctest.Test(t, func(t *testing.T) {
		u := &uncachedShard{t: t}
		disk := &pebblefs.Activity{OnRead: func(bytes int) { u.read.Add(int64(bytes)) }}
		s := openWith(t, pebblefs.Timed(vfs.NewMem(), disk), Config{ValueCacheBytes: 1, keyFilterBytes: 1})
		defer closeStore(t, s)
		defer s.blocks.Reserve(int(s.blocks.MaxSize()))()
		s.filters.fit.Store(filtersFit)
		u.Data = leading(t, s, 1)
		test(t, u)
	})
}

// wantReads moves all rows to the last level, and checks how much do then reads.
func (u *uncachedShard) wantReads(what string, maxBytes int, do func()) {
	u.t.Helper()
	testkit.Must(u.t, u.store.Flush())
	testkit.Must(u.t, u.store.db.Compact(u.t.Context(), []byte{0}, []byte{0xff}, false))
	synctest.Wait()
	u.read.Store(0)
	do()
	if got := int(u.read.Load()); got == 0 || got > maxBytes {
		u.t.Errorf("%s read %d bytes, want 1 to %d", what, got, maxBytes)
	}
}

func (u *uncachedShard) changing(keys []string, c kv.Change) func() {
	return func() { testkit.Must(u.t, run1(u.t, u.Data, changeAll(keys, c)).Err) }
}

func TestLookupsBesideLargeValuesReadLittle(t *testing.T) {
	testkit.SkipIfShort(t)
	const valueBytes = mib / 2
	for _, filtersFit := range []bool{true, false} {
		t.Run(fmt.Sprint("filtersFit=", filtersFit), func(t *testing.T) {
			withUncachedShard(t, filtersFit, func(t *testing.T, u *uncachedShard) {
				large := storeValues(t, u.Data, "large", 12, noise(valueBytes))
				missing, _ := numberedPairs(500, "")
				u.wantReads("deleting missing keys", 4*valueBytes, u.changing(missing, kv.Change{Do: kv.ChangeDelete}))
				u.wantReads("checking missing keys", 4*valueBytes, u.changing(missing, kv.Change{Check: true}))
				u.wantReads("writing tombstones", 4*valueBytes, func() {
					mustApply(t, u, del(u.Position().Index+1, 1, missing...))
					testkit.Must(t, u.drain())
				})

				checkedTTL := newTTL
				checkedTTL.Check, checkedTTL.Version = true, 2
				u.wantReads("a check with a new TTL", valueBytes*3/2, u.changing(large[:1], checkedTTL))

				small := storeValues(t, u.Data, "small", 100, noise(10))
				u.wantReads("changing small pairs", valueBytes, u.changing(small, newTTL))
			})
		})
	}
}

// The first read of a bucket has to switch to the filters midway.
func TestReadsBesideLargeValuesReadLittle(t *testing.T) {
	const valueBytes = mib / 2
	for _, filtersFit := range []bool{true, false} {
		withUncachedShard(t, filtersFit, func(t *testing.T, u *uncachedShard) {
			storeValues(t, u.Data, "large", 12, noise(valueBytes))
			missing, _ := numberedPairs(500, "")
			u.wantReads("reading missing keys", 4*valueBytes, func() { look(t, u.Data, 1, missing...) })
		})
	}
}

func TestLookupsAmongSmallValuesSkipFiltersThatDoNotFit(t *testing.T) {
	testkit.SkipIfShort(t)
	withUncachedShard(t, false, func(t *testing.T, u *uncachedShard) {
		const pairs = 40_000
		const filterBytes = pairs * filterBits / 8
		storeValues(t, u.Data, "small", pairs, nil)
		missing, _ := numberedPairs(100, "")
		deletion := kv.Change{Check: true, Do: kv.ChangeDelete}
		u.wantReads("deleting missing keys", len(missing)*filterBytes/2, u.changing(missing, deletion))
		u.wantReads("repeating a key", filterBytes/2, u.changing(slices.Repeat(missing[:1], 100), deletion))
	})
}

package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestTheManifestDoesNotGrowWithTheStoresAge(t *testing.T) {
	store := openMem(t)
	s := newSweptShard(t, store)
	key := strings.Repeat("k", 30_000) // the manifest has the first and last key of each table
	for range 150 {
		testkit.Must(t, s.set(1, time.Hour, key))
		testkit.Must(t, store.sharedFlush(allShards))
	}
	fs := store.cfg.FS
	names, err := fs.List(store.cfg.Dir)
	testkit.Must(t, err)
	var largest int64
	for _, name := range names {
		if info, err := fs.Stat(fs.PathJoin(store.cfg.Dir, name)); err == nil && strings.HasPrefix(name, "MANIFEST") {
			largest = max(largest, info.Size())
		}
	}
	if largest == 0 || largest > 3<<20 {
		t.Errorf("a store with one pair has a manifest of %d bytes, want at most 3 MiB", largest)
	}
}

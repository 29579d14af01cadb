package raftlog

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/internal/testkit"
)

// A reclaim that takes a record for empty would delete its entries without carrying them.
func TestInvariantOfReclaim(t *testing.T) {
	l := startTest(t, Config{Fatal: noFatal(t)}, newMemJournal())
	defer mustClose(t, l)
	mustStore(t, l.Shard(1), run(1, 1, 1, 100))
	first := l.LastRecord()
	got := testkit.PanicOf(func() { l.deleteOldest(first, []uint32{0}) })
	if strings.Contains(got, "about to be deleted") != invariant.Enabled {
		t.Errorf("the panic is %q, with checks %v", got, invariant.Enabled)
	}
}

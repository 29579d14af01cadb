package fsm

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testkit"
)

func TestTheCacheFillsALoanWithoutReaders(t *testing.T) {
	const pairs, own, loan = 2000, 100 << 10, 1 << 20
	s := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: own, MaxLoanBytes: loan})
	defer closeStore(t, s)
	d := leading(t, s, 1)
	tend(t, s)
	_, all := numberedPairs(pairs, strings.Repeat("v", 200))
	mustApply(t, d, set(2, 1, all...))
	testkit.Must(t, d.Drain())
	for round := range 2 { // first the pairs that had no room, then those that were evicted
		if got := s.Stats(); got.ValueBytes > own || got.ValueLimit != own {
			t.Fatalf("round %d: without a loan, %d of %d bytes are used", round, got.ValueBytes, got.ValueLimit)
		}
		s.SetLoan(loan, loan)
		tend(t, s)
		if got := s.Stats().ValuePairs; got != pairs {
			t.Fatalf("round %d: %d of %d pairs are cached", round, got, pairs)
		}
		s.SetLoan(0, 0)
	}
}

func TestBlocksYieldToAFullValueCache(t *testing.T) {
	testkit.SkipIfShort(t)
	const blocks = 8 << 20
	for _, yield := range []bool{false, true} {
		s := openWith(t, vfs.NewMem(), Config{CacheBytes: blocks, ValueCacheBytes: 100 << 10, BlocksYield: yield})
		w := &shardWriter{t: t, d: leading(t, s, 1)}
		w.fill(1, "k", blocks>>10, 1<<10, 0)
		testkit.Must(t, s.Flush())
		tend(t, s)
		memTables := s.db.Metrics().MemTable // those of a new store leave room that blocks would take
		release := s.blocks.Reserve(ResidentMemTableBytes - int(memTables.Size+memTables.ZombieSize))
		_, err := w.d.Hash(t.Context())
		testkit.Must(t, err)
		if got := s.blocks.Size(); (got < blocks/2) != yield {
			t.Errorf("with BlocksYield %v, the block cache has %d bytes", yield, got)
		}
		release()
		closeStore(t, s)
	}
}

package fsm

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func failingReads(fs vfs.FS, failing *atomic.Bool) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if failing.Load() && op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
			return syscall.EIO
		}
		return nil
	}))
}

// revive makes all shards serve again, and checks their data. A shard's keyspace is known only once its
// own rows are readable, so that may take two rounds.
func (r *rotting) revive(t *testing.T, s *Store) {
	t.Helper()
	for shard := range rottingShards {
		if s.Recheck(t.Context(), shard, 1) != nil {
			testkit.Must(t, s.Recheck(t.Context(), shard, 1))
		}
		testkit.Must(t, s.Revive(shard))
		testkit.Must(t, r.use(t, s, shard, rand.New(rand.NewPCG(1, 0))))
	}
	if _, err := r.fs.Stat(testDir + "/" + regionsFile); err == nil || s.HasDamage() {
		t.Errorf("damage is left: %v", s.regions.load())
	}
}

func TestReadErrorsThatPassCostNothing(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRotting(t)
			var failing atomic.Bool
			failing.Store(true)
			s := openWith(t, failingReads(r.fs, &failing), Config{ValueCacheBytes: 1})
			for shard := range rottingShards {
				if machineOf(t, s, shard).Damage() == nil {
					t.Fatalf("shard %d is not damaged", shard)
				}
				if err := s.Recheck(t.Context(), shard, 1); !errors.Is(err, syscall.EIO) || !IsDamage(err) {
					t.Fatalf("shard %d: got %v, want damage by EIO", shard, err)
				}
			}
			testkit.Must(t, s.PurgeDamaged())
			stopped := dataOf(t, s, 1)
			synctest.Wait() // Pebble also reads in the background. A failure that it reports late needs another recheck.
			failing.Store(false)
			if restart {
				closeStore(t, s)
				s = openWith(t, r.fs, Config{ValueCacheBytes: 1})
			}
			r.revive(t, s)
			if stopped.Damage() == nil {
				t.Error("a reader of the old machine would not notice that it has missed rows")
			}
			closeStore(t, s)
		})
	}
}

func TestAFailureThatIsReportedLateNeedsOnlyAnotherRecheck(t *testing.T) {
	r := newRotting(t)
	s := openWith(t, r.fs, Config{ValueCacheBytes: 1})
	defer closeStore(t, s)
	for range 2 {
		s.TableDamaged(uint64(r.tableOf(sharding.Meta).BackingSSTNum), syscall.EIO)
		if s.Damage(sharding.Meta) == nil {
			t.Fatal("the report was ignored")
		}
		r.revive(t, s)
	}
}

func TestATableIsDamagedForAsLongAsItFails(t *testing.T) {
	r := newRotting(t)
	s := openWith(t, r.fs, Config{ValueCacheBytes: 1})
	defer closeStore(t, s)
	table := r.tableOf(2)
	for range 2 {
		flipBit(t, r.fs, table, 8*table.Size/2)
		_, err := s.CheckTable(uint64(table.BackingSSTNum), func(int64) error { return nil })
		testkit.Must(t, err)
		if err := s.Recheck(t.Context(), 4, 1); !IsDamage(err) || errors.Is(err, syscall.EIO) {
			t.Fatalf("got %v, want a wrong checksum", err)
		}
		testkit.Must(t, s.Revive(4))
		if got := damagedShards(s); !slices.Equal(got, []sharding.Shard{2, 4}) {
			t.Fatalf("damaged: %v, want shards 2 and 4", got)
		}
		flipBit(t, r.fs, table, 8*table.Size/2)
		r.revive(t, s)
	}
}

func TestATableThatIsGoneDamagesNothing(t *testing.T) {
	r := newRotting(t)
	s := openWith(t, r.fs, Config{ValueCacheBytes: 1})
	defer closeStore(t, s)
	s.regions.tableCorrupt("999999.sst", regionOf(r.tableOf(1)), errors.New("a compaction has replaced it"))
	r.revive(t, s)
}

// A copy is staged while its shard still shares a keyspace. That keyspace may have a new owner by the time of the restore.
func TestARestoreAfterDropStateSparesTheFormerKeyspace(t *testing.T) {
	r := newRotting(t)
	s := openWith(t, r.fs, Config{ValueCacheBytes: 1})
	defer closeStore(t, s)
	s.TableDamaged(uint64(r.tableOf(2).BackingSSTNum), errors.New("a flipped bit"))
	_, err := s.Stage(4, bytes.NewReader(r.streams[4]))
	testkit.Must(t, errors.Join(err, s.DropState(2), s.DropState(4)))
	parent := leading(t, s, 2)
	mustApply(t, parent, set(parent.Position().Index+1, 1, "k", "v"))
	before := hashOf(t, parent)
	testkit.Must(t, s.Restore(4))
	if after := hashOf(t, parent); after != before {
		t.Errorf("the parent has changed from %+v to %+v", before, after)
	}
	testkit.Must(t, r.use(t, s, 4, rand.New(rand.NewPCG(1, 0))))
}

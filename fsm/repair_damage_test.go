package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// rottingShards is the number of shards in a rotting store, including the catalogue.
const rottingShards sharding.Shard = 5

// rotting is a closed store with an ordered bucket. Shard 4 was split off shard 2.
type rotting struct {
	fs      *vfs.MemFS
	tables  []pebble.SSTableInfo
	streams [rottingShards][]byte
	hashes  [rottingShards]StateHash
}

func newRotting(t *testing.T) *rotting {
	r := &rotting{fs: vfs.NewCrashableMem()}
	s := openWith(t, r.fs, Config{ValueCacheBytes: 1})
	defer closeStore(t, s)
	mustApply(t, machineOf(t, s, sharding.Meta), Entry{Index: 1, Term: 1, Command: codec.AppendLead(nil, 0, 0)})
	for shard := sharding.Shard(1); shard <= 3; shard++ {
		d := leading(t, s, shard)
		testkit.Must(t, run1(t, d, order(1, 1, true)).Err)
		for _, key := range keysOf(layout.AllSlots, 300) {
			mustApply(t, d, set(d.Position().Index+1, 1, key, "7"))
		}
	}
	split(t, dataOf(t, s, 2), 4, sharding.Slots/2)
	buildAll(t, s)
	testkit.Must(t, s.Flush())
	for shard := range rottingShards {
		r.streams[shard], r.hashes[shard] = streamed(t, machineOf(t, s, shard)), hashOf(t, machineOf(t, s, shard))
	}
	levels, err := s.db.SSTables()
	testkit.Must(t, err)
	r.tables = slices.Concat(levels...)
	return r
}

func machineOf(t *testing.T, s *Store, shard sharding.Shard) Machine {
	t.Helper()
	m, err := s.Machine(shard)
	testkit.Must(t, err)
	return m
}

func tablePath(table *pebble.SSTableInfo) string {
	return fmt.Sprintf("%s/%s.sst", testDir, table.BackingSSTNum)
}

func (r *rotting) tableOf(shard sharding.Shard) *pebble.SSTableInfo {
	return &r.tables[slices.IndexFunc(r.tables, func(t pebble.SSTableInfo) bool {
		return bytes.HasPrefix(t.Smallest.UserKey, layout.ShardPrefix(shard))
	})]
}

func flipBit(t *testing.T, fs vfs.FS, table *pebble.SSTableInfo, bit uint64) {
	t.Helper()
	f, err := fs.OpenReadWrite(tablePath(table), vfs.WriteCategoryUnspecified)
	testkit.Must(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], int64(bit/8))
	testkit.Must(t, err)
	b[0] ^= 1 << (bit % 8)
	_, err = f.WriteAt(b[:], int64(bit/8))
	testkit.Must(t, errors.Join(err, f.Sync(), f.Close()))
}

// use reads a shard in every way, in random order, and checks all answers that are not errors.
func (r *rotting) use(t *testing.T, s *Store, shard sharding.Shard, rng *rand.Rand) (failed error) {
	m := machineOf(t, s, shard)
	reads := []func() error{func() error {
		h, err := m.Hash(t.Context())
		if err == nil && h != r.hashes[shard] {
			t.Errorf("shard %d: got %+v, want %+v", shard, h, r.hashes[shard])
		}
		return err
	}, func() error {
		stream, err := m.Stream()
		if err != nil {
			return err
		}
		got, err := io.ReadAll(stream)
		if err == nil && !bytes.Equal(got, r.streams[shard]) {
			t.Errorf("shard %d: the stream differs", shard)
		}
		testkit.Must(t, stream.Close()) // an error would stop the node when the replica closes
		return err
	}}
	if d, ok := m.(*Data); ok {
		keys := slices.DeleteFunc(keysOf(layout.AllSlots, 300), func(k string) bool { return !d.state.Area().Owns(1, []byte(k)) })
		reads = append(reads, func() error {
			return d.Get(1, keys, func(i int, p Pair) error {
				if string(p.Value) != "7" {
					t.Errorf("shard %d: %q is %q", shard, keys[i], p.Value)
				}
				return nil
			})
		}, func() error {
			page, err := d.List(t.Context(), &Listing{Bucket: 1, Order: ByKey, MaxKeys: 1000, MaxBytes: 1 << 20})
			if err == nil && len(page.Keys) != len(keys) {
				t.Errorf("shard %d: listed %d keys, want %d", shard, len(page.Keys), len(keys))
			}
			return err
		})
	}
	for _, i := range rng.Perm(len(reads)) {
		failed = errors.Join(failed, reads[i]())
	}
	return failed
}

func damagedShards(s *Store) (shards []sharding.Shard) {
	for shard := range rottingShards {
		if s.Damage(shard) != nil {
			shards = append(shards, shard)
		}
	}
	return shards
}

// rebuild drops and restores shards, and checks that all is well then.
func (r *rotting) rebuild(t *testing.T, s *Store, shards []sharding.Shard, rng *rand.Rand) {
	for _, shard := range shards {
		testkit.Must(t, s.Drop(shard))
	}
	for _, shard := range shards {
		install(t, s, shard, r.streams[shard])
	}
	for shard := range rottingShards {
		testkit.Must(t, r.use(t, s, shard, rng))
	}
	testkit.Must(t, s.Drop(sharding.Meta)) // checkRows knows neither the catalogue nor indexes
	for shard := sharding.Shard(1); shard < rottingShards; shard++ {
		testkit.Must(t, s.removeIndexes(shard))
	}
	checkRows(t, s)
	testkit.Must(t, s.CompactAll(t.Context()))
	if s.HasDamage() {
		t.Errorf("damage is left: %v", s.regions.load())
	}
}

func TestAFlippedBitCostsOnlyTheShardsOfItsTable(t *testing.T) {
	testkit.SkipIfShort(t)
	r := newRotting(t)
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { r.flipAndRepair(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func (r *rotting) flipAndRepair(t *testing.T, rng *rand.Rand) {
	fs, table := r.fs.CrashClone(vfs.CrashCloneCfg{}), &r.tables[rng.IntN(len(r.tables))]
	tail := []uint64{table.Size, min(table.Size, 1200), 100}[rng.IntN(3)] // all blocks, the metadata, the footer
	bit, running := 8*table.Size-1-rng.Uint64N(8*tail), rng.IntN(3) == 0
	prefix := tablePrefix(table.Smallest.UserKey)
	want := []sharding.Shard{sharding.Shard(prefix[len(prefix)-1])}
	if table == r.tableOf(2) {
		want = append(want, 4)
	}
	t.Logf("byte %d of %d in the table of %x; running: %t", bit/8, table.Size, prefix, running)
	if !running {
		flipBit(t, fs, table, bit)
	}
	s := openWith(t, fs, Config{ValueCacheBytes: 1})
	defer func() { closeStore(t, s) }()
	synctest.Wait() // it would hang if Pebble kept retrying
	if running {
		flipBit(t, fs, table, bit)
	}
	for restarts := range 2 {
		for shard := range rottingShards {
			if err := r.use(t, s, shard, rng); err != nil && (!IsDamage(err) || s.Damage(shard) == nil) {
				t.Fatalf("shard %d is not damaged, but: %v", shard, err)
			}
		}
		if restarts == 1 {
			s.TableDamaged(uint64(table.BackingSSTNum), errors.New("nobody reads this block"))
		}
		closeStore(t, s)
		s = openWith(t, fs, Config{ValueCacheBytes: 1})
	}
	group, err := s.DamagedWith(want[0])
	if got := damagedShards(s); err != nil || !slices.Equal(got, want) || !slices.Equal(group, want) {
		t.Fatalf("damaged: %v, together: %v, %v; want %v", got, group, err, want)
	}
	r.rebuild(t, s, want, rng)
	synctest.Wait()
	if _, err := fs.Stat(tablePath(table)); err == nil {
		t.Error("the corrupt table is still there")
	}
}

func TestAnEntryThatMeetsDamageHasNoOutcome(t *testing.T) {
	r := newRotting(t)
	flipBit(t, r.fs, r.tableOf(1), 8*r.tableOf(1).Size/2)
	s := openWith(t, r.fs, Config{ValueCacheBytes: 1})
	defer closeStore(t, s)
	d := dataOf(t, s, 1)
	testkit.Must(t, d.Damage())
	waited := make(chan error)
	go func() { waited <- d.Wait(t.Context(), 1<<40) }()
	for _, key := range keysOf(layout.AllSlots, 300) {
		before := d.Position()
		switch got := run1(t, d, codec.AppendIncrement(nil, codec.Origin{}, 1, key, 1)); {
		case d.Damage() == nil:
			wantResult(t, key, got, 8, nil)
		case kv.CodeOf(got.Err) != kv.CodeUnknown || d.Position() != before:
			t.Fatalf("got %+v at %v, want an unknown outcome at %v", got, d.Position(), before)
		}
	}
	if err := <-waited; !errors.Is(err, ErrDamaged) {
		t.Errorf("Wait returned %v", err)
	}
}

func TestABadSectorIsDamage(t *testing.T) {
	r := newRotting(t)
	s := openWith(t, errorfs.Wrap(r.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && op.Path == tablePath(r.tableOf(1)) && op.Offset == 0 {
			return syscall.EIO
		}
		return nil
	})), Config{ValueCacheBytes: 1})
	defer closeStore(t, s)
	if got := damagedShards(s); !slices.Equal(got, []sharding.Shard{1}) {
		t.Fatalf("damaged: %v, want shard 1", got)
	}
	r.rebuild(t, s, []sharding.Shard{1}, rand.New(rand.NewPCG(1, 0)))
}

func TestACorruptTableStallsNoWrites(t *testing.T) {
	for _, corrupted := range []int{0, 2} { // the round decides which levels have tables
		synctest.Test(t, func(t *testing.T) {
			fs := vfs.NewMem()
			s := openWith(t, fs, Config{ValueCacheBytes: 1})
			defer closeStore(t, s)
			machines := []*Data{leading(t, s, 1), leading(t, s, 2)}
			for round := range 3 * stopL0 {
				for _, d := range machines {
					testkit.Must(t, unlessDamage(run1(t, d, set(0, 1, "k", "v").Command).Err))
				}
				testkit.Must(t, s.Flush())
				synctest.Wait() // it would hang if Pebble kept retrying
				if round == corrupted {
					levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(layout.ShardPrefix(1), layout.ShardPrefix(2)))
					testkit.Must(t, err)
					flipBit(t, fs, &slices.Concat(levels...)[0], 80)
				}
			}
			if got := damagedShards(s); !slices.Equal(got, []sharding.Shard{1}) {
				t.Fatalf("damaged: %v, want shard 1, as found by a compaction", got)
			}
			if layers := s.Stats().Layers; layers >= stopL0 {
				t.Errorf("%d layers in L0", layers)
			}
		})
	}
}

// A table stays until its last shard is dropped. After that, a crash leaves each shard damaged or empty.
func TestCrashesWhileDamageIsRemoved(t *testing.T) {
	r, rng := newRotting(t), rand.New(rand.NewPCG(1, 0))
	flipBit(t, r.fs, r.tableOf(2), 80)
	var mu sync.Mutex
	var crashes []*vfs.MemFS
	var armed atomic.Bool
	s := openWith(t, errorfs.Wrap(r.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && op.Kind == errorfs.OpFileSync {
			mu.Lock()
			defer mu.Unlock()
			crashes = append(crashes, r.fs.CrashClone(vfs.CrashCloneCfg{}))
		}
		return nil
	})), Config{ValueCacheBytes: 1})
	testkit.Must(t, errors.Join(s.Drop(2), s.PurgeDamaged()))
	if _, err := r.fs.Stat(tablePath(r.tableOf(2))); err != nil || len(damagedShards(s)) != 2 {
		t.Fatalf("damaged: %v; the table that shard 4 needs: %v", damagedShards(s), err)
	}
	armed.Store(true)
	testkit.Must(t, s.Drop(4))
	closeStore(t, s)
	for i, fs := range append(crashes, r.fs) {
		s := openWith(t, fs, Config{ValueCacheBytes: 1})
		for _, shard := range []sharding.Shard{2, 4} {
			if d := dataOf(t, s, shard); d.Damage() == nil && hashOf(t, d).Rows > 0 {
				t.Errorf("crash %d: shard %d is neither damaged nor empty", i, shard)
			}
		}
		r.rebuild(t, s, []sharding.Shard{2, 4}, rng)
		closeStore(t, s)
	}
}

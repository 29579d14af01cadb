package salvage

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/internal/testkit"
)

const testKeys = 600

func testKey(i int) []byte { return fmt.Appendf(nil, "k%04d", i) }

// testStore has small tables in several levels, with old versions, range deletions and virtual tables.
type testStore struct {
	cfg   Config
	db    *pebble.DB
	files *vfs.MemFS
	model map[string]string
}

func newTestStore(t *testing.T, rng *rand.Rand) *testStore {
	s := &testStore{files: vfs.NewCrashableMem(), model: make(map[string]string)}
	o := &pebble.Options{FS: s.files, FormatMajorVersion: pebble.FormatValueSeparation, DisableAutomaticCompactions: true, L0StopWritesThreshold: 100}
	for i := range o.Levels {
		o.Levels[i] = pebble.LevelOptions{BlockSize: 256, IndexBlockSize: 128, FilterPolicy: bloom.FilterPolicy(10)}
		o.TargetFileSizes[i] = 4 << 10
	}
	o.EnsureDefaults()
	var err error
	s.db, err = pebble.Open("db", o)
	testkit.Must(t, err)
	s.cfg = Config{FS: s.files, Dir: "db", Options: o.MakeReaderOptions(), Cache: pebble.NewCache(4 << 20)}
	t.Cleanup(func() {
		s.cfg.Cache.Unref()
		testkit.Must(t, s.db.Close())
	})
	for round := range 7 {
		s.write(t, rng)
		snapshot := s.db.NewSnapshot() // keeps old versions in the table
		s.write(t, rng)
		testkit.Must(t, errors.Join(s.db.Flush(), snapshot.Close()))
		if round < 4 && rng.IntN(2) == 0 {
			testkit.Must(t, s.db.Compact(t.Context(), allKeys.Start, allKeys.End, false))
		}
		if rng.IntN(3) == 0 {
			testkit.Must(t, s.db.Excise(t.Context(), s.forgetRange(rng)))
		}
	}
	return s
}

func (s *testStore) write(t *testing.T, rng *rand.Rand) {
	for range 150 {
		switch key, draw := testKey(rng.IntN(testKeys)), rng.IntN(200); {
		case draw == 0:
			keys := s.forgetRange(rng)
			testkit.Must(t, s.db.DeleteRange(keys.Start, keys.End, nil))
		case draw < 50:
			delete(s.model, string(key))
			testkit.Must(t, s.db.Delete(key, nil))
		default:
			s.model[string(key)] = fmt.Sprint(rng.Uint64())
			testkit.Must(t, s.db.Set(key, []byte(s.model[string(key)]), nil))
		}
	}
}

func (s *testStore) forgetRange(rng *rand.Rand) pebble.KeyRange {
	first, n := rng.IntN(testKeys), 1+rng.IntN(30)
	for i := range n {
		delete(s.model, string(testKey(first+i)))
	}
	return pebble.KeyRange{Start: testKey(first), End: testKey(first + n)}
}

// damageFile flips a bit of a file, or truncates or removes it.
func damageFile(t *testing.T, fs vfs.FS, path string, rng *rand.Rand) {
	f, err := fs.Open(path)
	if err != nil {
		return // it has been removed already
	}
	content, err := io.ReadAll(f)
	testkit.Must(t, errors.Join(err, f.Close(), fs.Remove(path)))
	switch rng.IntN(30) {
	case 0:
		return
	case 1:
		content = content[:1+rng.IntN(len(content))]
	case 2: // in the footer
		content[max(len(content)-1-rng.IntN(64), 0)] ^= 1 << rng.IntN(8)
	default:
		content[rng.IntN(len(content))] ^= 1 << rng.IntN(8)
	}
	f, err = fs.Create(path, vfs.WriteCategoryUnspecified)
	testkit.Must(t, err)
	_, err = f.Write(content)
	testkit.Must(t, errors.Join(err, f.Close()))
}

// check compares the certain rows and the reported loss with the model. It returns the number of lost rows.
func (s *testStore) check(t *testing.T, ts *Tables, rng *rand.Rand) (lost int) {
	kept, uncertain := make(map[string]bool), 0
	testkit.Must(t, ts.Scan(t.Context(), allKeys, func(row Row) error {
		if !row.Certain {
			uncertain++
			return nil
		}
		if want := s.model[string(row.Key)]; want != string(row.Value) || kept[string(row.Key)] {
			t.Fatalf("%s: got %q, want %q once", row.Key, row.Value, want)
		}
		kept[string(row.Key)] = true
		return nil
	}))
	for i := range testKeys {
		key := testKey(i)
		want, exists := s.model[string(key)]
		if exists && !kept[string(key)] && !ts.HasGap(only(key)) {
			t.Fatalf("%s is lost outside the gaps", key)
		}
		if rng.IntN(30) > 0 {
			continue
		}
		row, err := ts.Get(t.Context(), key)
		if err != nil || row.Certain && (row.Found != exists || exists && string(row.Value) != want) {
			t.Fatalf("%s: got %+v, %v, want %q", key, row, err, want)
		}
	}
	lost = len(s.model) - len(kept)
	if rows, uncounted := ts.Unreadable(func(pebble.KeyRange) bool { return true }); uncounted == 0 && lost > uncertain+int(rows) {
		t.Fatalf("%d rows are lost, but %d are reported as uncertain and %d as unreadable", lost, uncertain, rows)
	}
	return lost
}

func TestCertainRowsAreRight(t *testing.T) {
	testkit.SkipIfShort(t)
	const stores, tries = 10, 30
	small := 0
	for seed := range uint64(stores) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			s := newTestStore(t, rng)
			tables := tablesOf(s.db)
			for try := range tries {
				s.cfg.FS = s.files.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
				for range min(try, 1+try%3) {
					damageFile(t, s.cfg.FS, "db/"+tables[rng.IntN(len(tables))].file, rng)
				}
				ts, err := Open(t.Context(), s.cfg, s.db, allKeys)
				testkit.Must(t, err)
				if s.check(t, ts, rng) < len(s.model)/20 {
					small++
				}
			}
		})
	}
	if small < stores*tries/2 {
		t.Errorf("%d of %d tries lost less than 5%% of the rows, want most of them", small, stores*tries)
	}
}

func TestPassingReadErrorsCostNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 0))
		s := newTestStore(t, rng)
		failure, until := syscall.EIO, time.Now().Add(readErrorPause/2)
		s.cfg.FS = errorfs.Wrap(s.files, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && op.Offset == 0 && strings.HasSuffix(op.Path, ".sst") && time.Now().Before(until) {
				return failure
			}
			return nil
		}))
		ts, err := Open(t.Context(), s.cfg, s.db, allKeys)
		testkit.Must(t, err)
		if lost := s.check(t, ts, rng); lost > 0 {
			t.Errorf("a passing error cost %d rows", lost)
		}

		until = time.Now().Add(time.Hour)
		if err := ts.Scan(t.Context(), allKeys, func(Row) error { return nil }); !errors.Is(err, failure) {
			t.Errorf("a scan got %v, want the new error", err)
		}
		ts, err = Open(t.Context(), s.cfg, s.db, allKeys)
		testkit.Must(t, err)
		if s.check(t, ts, rng) == 0 {
			t.Error("bad sectors cost no rows")
		}
		testkit.Must(t, ts.Confirm(t.Context()))
		until = time.Now()
		if err := ts.Confirm(t.Context()); !errors.Is(err, errUnstable) {
			t.Errorf("after a long outage: got %v, want %v", err, errUnstable)
		}

		failure, until = syscall.ENOMEM, time.Now().Add(time.Hour)
		if _, err := Open(t.Context(), s.cfg, s.db, allKeys); !errors.Is(err, failure) {
			t.Errorf("got %v, want %v, which is no damage", err, failure)
		}
	})
}

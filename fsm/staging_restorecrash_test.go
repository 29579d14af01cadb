package fsm

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// crashTables makes tables this small, so that a restore has several.
const crashTables = 4 << 10

// newState is what the crash tests restore shard 1 to: several tables.
func newState(t tb, s *Store) *Data {
	t.Helper()
	d := leading(t, s, 1)
	for i := range uint64(20) {
		mustApply(t, d, set(2+i, 1, fmt.Sprintf("new-%d", i), fmt.Sprintf("%01000d", i)))
	}
	return d
}

// The states of shard 1 before it is restored or dropped: the first is flushed,
// the second is not.
func oldFlushed(t tb, s *Store) *Data {
	t.Helper()
	d := leading(t, s, 1)
	for i := range uint64(20) {
		mustApply(t, d, set(2+i, 1, fmt.Sprintf("old-%d", i), fmt.Sprintf("%0900d", i)))
	}
	setFor(t, d, 0, time.Hour, "old-3", "expires")
	return d
}

func oldApplied(t tb, d *Data) { mustApply(t, d, set(30, 1, "old-3", "newer", "old-99", "newest")) }

// crashing is a file system that is cloned, as a crash would leave it, before
// each change.
type crashing struct {
	vfs.FS
	mem *vfs.MemFS

	mu    sync.Mutex
	phase string // label for the clones made now; empty makes none
	all   []crashClone
	rng   *rand.Rand
}

type crashClone struct {
	phase, op string
	fs        *vfs.MemFS
}

func newCrashing() *crashing {
	c := &crashing{mem: vfs.NewCrashableMem(), rng: rand.New(rand.NewPCG(7, 7))}
	c.FS = errorfs.Wrap(c.mem, errorfs.InjectorFunc(c.before))
	return c
}

func (c *crashing) before(op errorfs.Op) error {
	switch op.Kind {
	case errorfs.OpCreate, errorfs.OpLink, errorfs.OpRemove, errorfs.OpRemoveAll, errorfs.OpRename,
		errorfs.OpFileWrite, errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpMkdirAll:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.clone(fmt.Sprintf("operation %d of %s", op.Kind, op.Path))
	}
	return nil
}

// clone keeps what a crash at this moment leaves if no unsynced data survives, and if some of it
// does.
func (c *crashing) clone(op string) {
	if c.phase == "" {
		return
	}
	c.all = append(c.all,
		crashClone{c.phase, op + ", synced", c.mem.CrashClone(vfs.CrashCloneCfg{})},
		crashClone{c.phase, op + ", in part", c.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 10 + c.rng.IntN(90), RNG: c.rng})})
}

// enter begins a phase, with a clone.
func (c *crashing) enter(phase string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.phase = phase
	c.clone("begin")
}

// Link prevents clones: MemFS takes a read lock twice, and a clone in between would wait for it
// forever.
func (c *crashing) Link(from, to string) error {
	if err := c.before(errorfs.Op{Kind: errorfs.OpLink, Path: to}); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mem.Link(from, to)
}

func openCrashing(t tb, fs vfs.FS) *Store {
	t.Helper()
	s, err := Open(Config{Dir: testDir, FS: fs, Fatal: func(err error) { t.Errorf("fatal: %v", err) }, tableBytes: crashTables})
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return s
}

// crashStates are the hashes that shard 1 may have.
type crashStates struct {
	flushed, applied, restored StateHash
	stream                     []byte
}

func newCrashStates(t *testing.T, shares bool) crashStates {
	t.Helper()
	from := newState(t, openMem(t))
	s := openMem(t)
	old := oldFlushed(t, s)
	beginNeighbour(t, s, shares)
	c := crashStates{flushed: hashOf(t, old), restored: hashOf(t, from), stream: streamed(t, from)}
	oldApplied(t, old)
	c.applied = hashOf(t, old)
	return c
}

// neighbourFrom is the first slot of the other shard if it shares the keyspace of shard 1. neighbourKey is in it.
const (
	neighbourFrom = sharding.Slots - 100
	neighbourKey  = "k54"
)

// beginNeighbour makes shard 2, which may be split from shard 1.
func beginNeighbour(t tb, s *Store, shares bool) {
	t.Helper()
	var d *Data
	if shares {
		d = split(t, dataOf(t, s, 1), 2, neighbourFrom)
	} else {
		d = leading(t, s, 2)
	}
	setFor(t, d, 0, time.Hour, neighbourKey, "kept")
}

// crashCase is a state of the store before it changes shard 1.
type crashCase struct{ memtable, shares bool }

var crashCases = []crashCase{{false, false}, {true, false}, {false, true}, {true, true}}

func (c crashCase) String() string {
	return fmt.Sprintf("rows in memory %v, in a shared keyspace %v", c.memtable, c.shares)
}

// checkNeighbour checks that the other shard has what was flushed, and that no rows are left over.
func checkNeighbour(t tb, s *Store) {
	t.Helper()
	if got := look(t, dataOf(t, s, 2), 1, neighbourKey); !strings.HasPrefix(got[0], "kept@") {
		t.Errorf("the other shard holds %q", got)
	}
	checkRows(t, s)
}

// TestCrashWhileRestoring crashes before every change of the file system, from
// the first byte staged on. The shard then has its old state or the new one, and
// the new one from the return of Restore on. Nothing is left of the staging.
func TestCrashWhileRestoring(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for _, c := range crashCases {
		want := newCrashStates(t, c.shares)
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			fs := newCrashing()
			s := openCrashing(t, fs)
			d := oldFlushed(t, s)
			beginNeighbour(t, s, c.shares)
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
			if c.memtable {
				oldApplied(t, d)
			}
			fs.enter("staging")
			if err := stage(t, s, 1, want.stream); err != nil {
				t.Fatal(err)
			}
			fs.enter("staged")
			if err := s.Restore(1); err != nil {
				t.Fatal(err)
			}
			fs.enter("restored")
			closeStore(t, s)
			fs.enter("")
			seen := map[StateHash]int{}
			for _, clone := range fs.all {
				seen[checkRestoreCrash(t, clone, want)]++
			}
			if len(fs.all) < 50 || seen[want.flushed] < 5 || seen[want.restored] < 5 {
				t.Errorf("%d crashes, of the states %v", len(fs.all), seen)
			}
		})
	}
}

func checkRestoreCrash(t *testing.T, clone crashClone, want crashStates) StateHash {
	t.Helper()
	s := openCrashing(t, clone.fs)
	defer closeStore(t, s)
	got := hashOf(t, dataOf(t, s, 1))
	switch {
	case got != want.flushed && got != want.applied && got != want.restored:
		t.Errorf("%s, %s: the shard is at %+v, want %+v", clone.phase, clone.op, got, want.flushed)
	case clone.phase == "staging" && got == want.restored:
		t.Errorf("%s, %s: staging has changed the shard", clone.phase, clone.op)
	case clone.phase == "restored" && got != want.restored:
		t.Errorf("%s, %s: the shard is at %+v, want %+v", clone.phase, clone.op, got, want.restored)
	}
	if names := listStage(t, s); len(names) != 0 {
		t.Errorf("%s, %s: left over: %q", clone.phase, clone.op, names)
	}
	checkNeighbour(t, s)
	return got
}

// TestCrashWhileDropping crashes before every change: all rows are there or none.
func TestCrashWhileDropping(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	var none StateHash
	for _, c := range crashCases {
		want := newCrashStates(t, c.shares)
		t.Run(c.String(), func(t *testing.T) {
			fs := newCrashing()
			s := openCrashing(t, fs)
			none = hashOf(t, dataOf(t, s, 99))
			d := oldFlushed(t, s)
			beginNeighbour(t, s, c.shares)
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
			if c.memtable {
				oldApplied(t, d)
			}
			if err := stage(t, s, 1, want.stream); err != nil {
				t.Fatal(err)
			}
			fs.enter("dropping")
			if err := s.Drop(1); err != nil {
				t.Fatal(err)
			}
			fs.enter("dropped")
			closeStore(t, s)
			fs.enter("")
			for _, clone := range fs.all {
				s := openCrashing(t, clone.fs)
				got := hashOf(t, dataOf(t, s, 1))
				if got != none && (clone.phase == "dropped" || got != want.flushed && got != want.applied) {
					t.Errorf("%s, %s: the shard is at %+v, want %+v", clone.phase, clone.op, got, none)
				}
				checkNeighbour(t, s)
				closeStore(t, s)
			}
			if len(fs.all) < 10 {
				t.Errorf("only %d crashes", len(fs.all))
			}
		})
	}
}

// crashDirEnv gives the child its directory, crashDoEnv what to do there.
const (
	crashDirEnv = "FSM_CRASH_DIR"
	crashDoEnv  = "FSM_CRASH_DO"
	crashShares = " beside another shard" // two shards share the keyspace
)

// TestCrashPointChild is the process that dies at a crash point; it does nothing
// by itself.
func TestCrashPointChild(t *testing.T) {
	dir, do := os.Getenv(crashDirEnv), os.Getenv(crashDoEnv)
	if dir == "" {
		t.Skip("started by TestCrashPoints only")
	}
	s, err := Open(Config{Dir: dir, tableBytes: crashTables})
	if err != nil {
		t.Fatal(err)
	}
	d := oldFlushed(t, s)
	beginNeighbour(t, s, strings.HasSuffix(do, crashShares))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	oldApplied(t, d)
	stream := streamed(t, newState(t, openMem(t)))
	if strings.HasPrefix(do, "restore") {
		install(t, s, 1, stream)
	} else if err := s.Drop(1); err != nil {
		t.Fatal(err)
	}
	t.Fatal("the crash point was not passed")
}

// TestCrashPoints kills a process on real files at each crash point of Stage,
// Restore and Drop.
func TestCrashPoints(t *testing.T) {
	if !failpoint.Enabled {
		t.Skip("needs go test -tags crashpoints")
	}
	want, beside := newCrashStates(t, false), newCrashStates(t, true)
	none := hashOf(t, dataOf(t, openMem(t), 1))
	for _, c := range []struct {
		do, point string
		states    []StateHash // what the shard may be after the restart
	}{
		{"restore", "fsm.stage.finished", []StateHash{want.flushed}},
		{"restore", "fsm.ingest.before", []StateHash{want.flushed}},
		{"restore", "fsm.ingest.after", []StateHash{want.flushed, want.applied, want.restored}},
		{"restore", "fsm.flush.after", []StateHash{want.restored}},
		{"restore", "fsm.restore.done", []StateHash{want.restored}},
		{"drop", "fsm.drop.before", []StateHash{want.flushed}},
		{"drop", "fsm.ingest.after", []StateHash{want.flushed, want.applied, none}},
		{"drop", "fsm.flush.after", []StateHash{none}},
		{"drop", "fsm.drop.after", []StateHash{none}},
		{"restore" + crashShares, "fsm.ingest.before", []StateHash{beside.flushed}},
		{"restore" + crashShares, "fsm.ingest.after", []StateHash{beside.flushed, beside.applied, want.restored}},
		{"restore" + crashShares, "fsm.flush.after", []StateHash{want.restored}},
		{"restore" + crashShares, "fsm.tidy.before", []StateHash{want.restored}},
		{"restore" + crashShares, "fsm.tidy.after", []StateHash{want.restored}},
		{"drop" + crashShares, "fsm.ingest.after", []StateHash{beside.flushed, beside.applied, none}},
		{"drop" + crashShares, "fsm.flush.after", []StateHash{none}},
		{"drop" + crashShares, "fsm.tidy.before", []StateHash{none}},
		{"drop" + crashShares, "fsm.tidy.after", []StateHash{none}},
	} {
		t.Run(c.do+" "+c.point, func(t *testing.T) {
			dir := t.TempDir()
			child := exec.Command(os.Args[0], "-test.run=^TestCrashPointChild$", "-test.timeout=60s")
			child.Env = append(os.Environ(), crashDirEnv+"="+dir, crashDoEnv+"="+c.do, "MANYKV_CRASH="+c.point)
			if out, err := child.CombinedOutput(); err == nil || child.ProcessState.ExitCode() != -1 {
				t.Fatalf("the child ended by itself: %v\n%s", err, out)
			}
			s, err := Open(Config{Dir: dir})
			if err != nil {
				t.Fatal(err)
			}
			defer closeStore(t, s)
			checkNeighbour(t, s)
			got := hashOf(t, dataOf(t, s, 1))
			if !slices.Contains(c.states, got) {
				t.Errorf("the shard is at %+v, want %+v", got, c.states)
			}
			if names := listStage(t, s); len(names) != 0 {
				t.Errorf("left over: %q", names)
			}
		})
	}
}

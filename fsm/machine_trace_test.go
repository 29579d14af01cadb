package fsm

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/kv"
)

// interrupted is a shard that calls a function in the middle of one entry.
type interrupted struct {
	*Data
	index uint64
	do    func()
}

func (d interrupted) command(b *rowBatch, e *Entry) (Result, error) {
	if e.Index == d.index {
		d.do()
	}
	return d.Data.command(b, e)
}

func TestAnyKeyCanBeSet(t *testing.T) {
	d := leading(t, openMem(t), 1)
	mustApply(t, d, set(2, 1, "poison", "v"))
	if got := look(t, d, 1, "poison"); !slices.Equal(got, []string{"v@2"}) {
		t.Errorf("got %q, want v@2", got)
	}
}

func TestAPanicNamesItsEntry(t *testing.T) {
	var fatal error
	s, err := Open(Config{Dir: testDir, FS: vfs.NewMem(), Fatal: func(err error) { fatal = err }})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	d := leading(t, s, 7)
	results := d.apply(interrupted{d, 3, func() { panic("a bug") }}, []Entry{set(2, 1, "a", "1"), del(3, 1, "a"), set(4, 1, "b", "2")})
	for _, want := range []string{"shard 7: entry 3 (delete): panic: a bug", "manykv recover --stop-before 7:3", "machine_trace_test.go"} {
		if fatal == nil || !strings.Contains(fatal.Error(), want) {
			t.Errorf("the store stopped with %v, want %q in it", fatal, want)
		}
	}
	for i, r := range results {
		if kv.CodeOf(r.Err) != kv.CodeUnknown {
			t.Errorf("result %d: got %v, want an unknown outcome", i, r.Err)
		}
	}
}

func TestAKilledProcessNamesItsEntryAtALaterStart(t *testing.T) {
	// run starts a process that is killed in an entry, or after all if killedIn is 0. It returns
	// the process's log, and the files that it leaves.
	run := func(fs *vfs.MemFS, killedIn uint64) (log string, left *vfs.MemFS) {
		var out bytes.Buffer
		s := openWith(t, fs, Config{Logger: slog.New(slog.NewTextHandler(&out, nil))})
		defer closeStore(t, s)
		kill := func() { left = killed(fs) }
		d := leading(t, s, 7)
		d.apply(interrupted{d, killedIn, kill}, []Entry{set(2, 1, "a", "1"), del(3, 1, "a"), set(4, 1, "b", "2")})
		if killedIn == 0 {
			kill()
		}
		return out.String(), left
	}
	_, fs := run(vfs.NewCrashableMem(), 3)
	_, fs = run(fs, 3)
	log, fs := run(fs, 0)
	if want := `shard=7 index=3 kind=delete advice="if every start ends in this entry, see manykv recover --stop-before 7:3"`; !strings.Contains(log, want) {
		t.Errorf("got the log %q, want %q in it", log, want)
	}
	log, _ = run(fs, 0)
	if log != "" {
		t.Errorf("after a process that was killed between entries, got the log %q, want none", log)
	}
	if _, err := fs.Stat(fs.PathJoin(testDir, traceFile)); err == nil {
		t.Errorf("a closed store has left %s", traceFile)
	}
}

// killed returns the files that a killed process leaves: unlike a power cut, that keeps what was
// not synced. The copy is atomic, because compactions may be replacing tables.
func killed(fs *vfs.MemFS) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
}

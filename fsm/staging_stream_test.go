package fsm

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/sharding"
)

// TestStreamRestore moves a shard to another store, over another state of it and between
// neighbours, in chunks of several sizes.
func TestStreamRestore(t *testing.T) {
	t.Parallel()
	from := filled(t, openMem(t), 2)
	stream := streamed(t, from)
	for name, cut := range map[string]func(io.Reader) io.Reader{
		"whole": func(r io.Reader) io.Reader { return r },
		"byte by byte": func(r io.Reader) io.Reader {
			return io.MultiReader(iotest.OneByteReader(io.LimitReader(r, 20<<10)), r) // then blocks, which take long that way
		},
		"halves": iotest.HalfReader,
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := openOn(t, fs)
			d := leading(t, s, 2)
			mustApply(t, d, set(2, 1, "key-1", "old", "gone", "old"), set(3, 1, "more", "old"))
			neighbours := map[sharding.Shard][]string{}
			for _, shard := range []sharding.Shard{1, 3} {
				mustApply(t, leading(t, s, shard), set(2, 1, "a", "neighbour"))
				neighbours[shard] = dumpShard(t, s, shard)
			}
			if at, err := s.Stage(2, cut(bytes.NewReader(stream))); err != nil || at != from.Position() {
				t.Fatalf("staged at %+v, %v, want %+v", at, err, from.Position())
			}
			if got := look(t, d, 1, "gone"); got[0] != "old@2" {
				t.Errorf("staging changed the store: %q", got)
			}
			wantStaged(t, s, 2, 4)
			if err := s.Restore(2); err != nil {
				t.Fatal(err)
			}
			wantStaged(t, s, 2, 0)
			for range 2 {
				d = dataOf(t, s, 2)
				if got, want := hashOf(t, d), hashOf(t, from); got != want {
					t.Errorf("hash %+v, want %+v", got, want)
				}
				if !bytes.Equal(streamed(t, d), stream) {
					t.Error("the restored shard gives another stream")
				}
				if d.Position() != from.Position() {
					t.Errorf("position %+v, want %+v", d.Position(), from.Position())
				}
				for shard, want := range neighbours {
					if got := dumpShard(t, s, shard); !slices.Equal(got, want) {
						t.Errorf("shard %d holds %q, want %q", shard, got, want)
					}
				}
				mustApply(t, d, set(3, 1, "key-1", "the log again"))
				closeStore(t, s)
				s = openOn(t, fs)
			}
			closeStore(t, s)
		})
	}
}

// TestCatalogueMoves restores and drops the catalogue in place, beside a data shard.
func TestCatalogueMoves(t *testing.T) {
	from := catalogueOf(t, openMem(t))
	m := testMap(t)
	mustApply(t, from, Entry{Index: 1, Term: 1, Command: catalogue.AppendInit(nil, m)}, Entry{Index: 2, Term: 1, Command: catalogue.AppendCreateBucket(nil, "users")},
		Entry{Index: 3, Term: 1, Command: catalogue.AppendCreateBucket(nil, "deleted")}, Entry{Index: 4, Term: 1, Command: catalogue.AppendDeleteBucket(nil, "deleted", 0)})
	stream := streamed(t, from)
	s := openMem(t)
	leading(t, s, 1)
	c := catalogueOf(t, s)
	mustApply(t, c, Entry{Index: 1, Term: 1, Command: catalogue.AppendCreateBucket(nil, "other")})
	install(t, s, sharding.Meta, stream)
	if c.Map() == nil || c.Map().Epoch != m.Epoch || c.Position() != from.Position() {
		t.Errorf("restored: map %+v at %+v", c.Map(), c.Position())
	}
	if names, err := c.Buckets(); err != nil || !slices.Equal(names, []string{"users"}) {
		t.Errorf("restored: buckets %q, %v", names, err)
	}
	if got, want := hashOf(t, c), hashOf(t, from); got != want {
		t.Errorf("hash %+v, want %+v", got, want)
	}
	if got, err := c.Dropping(); err != nil || len(got) != 1 {
		t.Errorf("restored: deleted buckets %+v, %v", got, err)
	}
	if err := s.Drop(sharding.Meta); err != nil {
		t.Fatal(err)
	}
	if c != catalogueOf(t, s) || c.Map() != nil || c.Position() != (Position{}) || len(dumpShard(t, s, sharding.Meta)) != 0 {
		t.Errorf("dropped: map %+v at %+v, rows %q", c.Map(), c.Position(), dumpShard(t, s, sharding.Meta))
	}
	if got := mustApply(t, c, Entry{Index: 1, Term: 1, Command: catalogue.AppendCreateBucket(nil, "again")}); got[0].Value != 1 {
		t.Errorf("a bucket of the new catalogue got id %d, want 1", got[0].Value)
	}
}

// TestEmptyStream: a machine that has applied nothing has no rows, and its
// stream empties a shard.
func TestEmptyStream(t *testing.T) {
	empty := streamed(t, dataOf(t, openMem(t), 1))
	fs := vfs.NewCrashableMem()
	s := openOn(t, fs)
	d := leading(t, s, 1)
	mustApply(t, leading(t, s, 2), set(2, 1, "k", "kept"))
	install(t, s, 1, empty)
	if d.rec.Owns || d.Position() != (Position{}) || look(t, d, 1, "k")[0] != "-" {
		t.Errorf("after an empty stream the shard is at %+v", d.Position())
	}
	crashed := openOn(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if rows := dumpShard(t, crashed, 1); len(rows) != 0 {
		t.Errorf("after a crash the shard holds %q", rows)
	}
	if got := look(t, dataOf(t, crashed, 2), 1, "k"); got[0] != "kept@2" {
		t.Errorf("after a crash the other shard holds %q", got)
	}
	closeStore(t, crashed)
	mustApply(t, leading(t, s, 1), set(2, 1, "k", "v"))
	closeStore(t, s)
}

// TestRestoreWakesWaiters, even when it moves the shard to an earlier position.
func TestRestoreWakesWaiters(t *testing.T) {
	from := filled(t, openMem(t), 1)
	var log strings.Builder
	s := openWith(t, vfs.NewMem(), Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	d := leading(t, s, 1)
	done := make(chan error, 1)
	go func() { done <- d.Wait(context.Background(), 4) }()
	install(t, s, 1, streamed(t, from))
	if err := <-done; err != nil {
		t.Error(err)
	}
	back := streamed(t, leading(t, openMem(t), 1))
	install(t, s, 1, back)
	if d.Position().Index != 1 || look(t, d, 2, "small")[0] != "-" {
		t.Errorf("taken back to %+v", d.Position())
	}
	closeStore(t, s) // so that nothing writes to the log
	if strings.Count(log.String(), "to an earlier position") != 1 {
		t.Errorf("the log says %q", log.String())
	}
}

// TestReadWhileRestoring reads without a pause while two states are restored in
// turn: every read sees one of them, whole.
func TestReadWhileRestoring(t *testing.T) {
	t.Run("alone", func(t *testing.T) { readWhileRestoring(t, false) })
	t.Run("in a shared keyspace", func(t *testing.T) { readWhileRestoring(t, true) })
}

func readWhileRestoring(t *testing.T, shares bool) {
	s := openMem(t)
	d := leading(t, s, 1)
	beginNeighbour(t, s, shares)
	var streams [2][]byte
	for i := range streams {
		from := leading(t, openMem(t), 1)
		v := fmt.Sprint("state", i)
		mustApply(t, from, set(2, 1, "a", v, "b", v, "c", v))
		streams[i] = streamed(t, from)
	}
	install(t, s, 1, streams[0])
	var reads atomic.Int32
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			if got := look(t, d, 1, "a", "b", "c"); got[0] == "-" || got[1] != got[0] || got[2] != got[0] {
				t.Errorf("read %q", got)
			}
			if keys, _, err := listed(d, Listing{Bucket: 1, MaxKeys: 10, MaxBytes: 100}); err != nil || len(keys) < 3 || len(keys) > 4 {
				t.Errorf("listed %q, %v", keys, err)
			}
			if h, err := d.Hash(t.Context()); err != nil || h.Rows < 4 || h.Rows > 5 {
				t.Errorf("hashed %+v, %v", h, err)
			}
			reads.Add(1)
			select {
			case <-stop:
				return
			default:
			}
		}
	}()
	for i := 0; i < 20 || reads.Load() < 20; i++ {
		mustApply(t, d, set(uint64(3+i%7), 1, "other", "x")) // so that the memtable overlaps, or not
		install(t, s, 1, streams[i%2])
	}
	close(stop)
	<-done
	checkNeighbour(t, s)
}

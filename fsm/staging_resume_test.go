package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testkit"
)

var errCut = errors.New("the connection broke")

// largeSource returns shard 1 with 4 MiB of pairs, some of which expire.
func largeSource(t *testing.T) *Data {
	d, random := leading(t, openResuming(t, vfs.NewMem()), 1), rand.NewChaCha8([32]byte{})
	value := make([]byte, 16<<10)
	for i := range uint64(256) {
		_, _ = random.Read(value)
		mustApply(t, d, set(2+i, 1, fmt.Sprint("key-", i), string(value)))
	}
	setFor(t, d, 0, time.Hour, "key-3", "expires")
	return d
}

func openResuming(t *testing.T, fs vfs.FS) *Store {
	s, err := Open(Config{Dir: testDir, FS: fs, tableBytes: 1 << 20})
	testkit.Must(t, err)
	t.Cleanup(func() { closeStore(t, s) })
	return s
}

// stageSome stages the next bytes of a stream, until its connection breaks.
func stageSome(t *testing.T, s *Store, stream io.Reader, bytes int64) Checkpoint {
	t.Helper()
	if _, err := s.Stage(1, io.MultiReader(io.LimitReader(stream, bytes), iotest.ErrReader(errCut))); !errors.Is(err, errCut) {
		t.Fatalf("got %v, want %v", err, errCut)
	}
	c, size := s.Staged(1), s.StagedBytes(1)
	if c.Key == "" || size == 0 {
		t.Fatalf("after %d bytes, the checkpoint is %+v with %d bytes", bytes, c, size)
	}
	return c
}

func TestAnInterruptedTransferContinues(t *testing.T) {
	for _, interruption := range []string{"connection", "restart", "power cut"} {
		t.Run(interruption, func(t *testing.T) {
			source, fs := largeSource(t), vfs.NewCrashableMem()
			want := hashOf(t, source)
			stream, err := source.Stream()
			testkit.Must(t, err)
			defer stream.Close()
			mustApply(t, source, set(1000, 1, "key-1", "too late for the stream"))
			s := openResuming(t, fs)
			oldFlushed(t, s)
			for range 2 {
				before := stageSome(t, s, stream, 1800<<10)
				switch interruption {
				case "restart":
					closeStore(t, s)
					s = openResuming(t, fs)
				case "power cut":
					fs = fs.CrashClone(vfs.CrashCloneCfg{})
					s = openResuming(t, fs)
				}
				if after := s.Staged(1); after != before {
					t.Fatalf("the checkpoint is %+v, want %+v", after, before)
				}
				testkit.Must(t, stream.Resume(before))
			}
			rest, err := io.ReadAll(stream)
			testkit.Must(t, err)
			if len(rest) > 2500<<10 {
				t.Errorf("%d bytes are left of 4 MiB, want about two tables less", len(rest))
			}
			_, err = s.Stage(1, bytes.NewReader(rest))
			testkit.Must(t, errors.Join(err, s.Restore(1)))
			if got := hashOf(t, dataOf(t, s, 1)); got != want || len(listStage(t, s)) > 0 {
				t.Errorf("got %+v and the files %q, want %+v and none", got, listStage(t, s), want)
			}
		})
	}
}

// Rows larger than a block end a table before it is nearly full.
func TestLargeValuesGetCheckpoints(t *testing.T) {
	d, random := leading(t, openResuming(t, vfs.NewMem()), 1), rand.NewChaCha8([32]byte{})
	value := make([]byte, 600<<10)
	for i := range uint64(5) {
		_, _ = random.Read(value)
		mustApply(t, d, set(2+i, 1, fmt.Sprint("key-", i), string(value)))
	}
	stream, err := d.Stream()
	testkit.Must(t, err)
	defer stream.Close()
	stageSome(t, openResuming(t, vfs.NewMem()), stream, 2500<<10)
}

func TestAStreamContinuesOnlyItsOwnCheckpoint(t *testing.T) {
	source, s := largeSource(t), openResuming(t, vfs.NewMem())
	stream, err := source.Stream()
	testkit.Must(t, err)
	defer stream.Close()
	first := stageSome(t, s, stream, 1800<<10)
	testkit.Must(t, stream.Resume(first))
	second := stageSome(t, s, stream, 1800<<10)
	testkit.Must(t, stream.Resume(first))
	if _, err := s.Stage(1, stream); !errors.Is(err, errOtherCheckpoint) {
		t.Errorf("an outdated checkpoint: got %v", err)
	}
	if got := s.Staged(1); got != second {
		t.Errorf("the refused stream left %+v, want %+v", got, second)
	}
	mustApply(t, source, set(1000, 1, "key-1", "newer"))
	newer, err := source.Stream()
	testkit.Must(t, err)
	defer newer.Close()
	if err := newer.Resume(second); !errors.Is(err, errOtherCheckpoint) {
		t.Errorf("a checkpoint of another state: got %v", err)
	}
	_, err = s.Stage(1, newer)
	testkit.Must(t, errors.Join(err, s.Restore(1)))
	if got, want := hashOf(t, dataOf(t, s, 1)), hashOf(t, source); got != want {
		t.Errorf("after a new stream: got %+v, want %+v", got, want)
	}
}

func TestAnInterruptedStagingIsRemoved(t *testing.T) {
	for name, then := range map[string]func(*testing.T, *Store, vfs.FS) *Store{
		"after a while": func(_ *testing.T, s *Store, _ vfs.FS) *Store {
			time.Sleep(KeepInterrupted + time.Second)
			return s
		},
		"with its shard": func(t *testing.T, s *Store, _ vfs.FS) *Store {
			testkit.Must(t, s.Drop(1))
			return s
		},
		"if a table is missing": func(t *testing.T, s *Store, fs vfs.FS) *Store {
			closeStore(t, s)
			testkit.Must(t, fs.Remove(s.stagePath("1", "000000.sst")))
			return openResuming(t, fs)
		},
	} {
		t.Run(name, func(t *testing.T) {
			stream, err := largeSource(t).Stream()
			testkit.Must(t, err)
			whole, err := io.ReadAll(stream)
			testkit.Must(t, errors.Join(err, stream.Close()))
			synctest.Test(t, func(t *testing.T) {
				fs := vfs.NewMem()
				s := openResuming(t, fs)
				stageSome(t, s, bytes.NewReader(whole), 1800<<10)
				s = then(t, s, fs)
				if c := s.Staged(1); c.Key != "" || len(listStage(t, s)) > 0 {
					t.Errorf("%+v and the files %q are left", c, listStage(t, s))
				}
			})
		})
	}
}

func FuzzCheckpoint(f *testing.F) {
	f.Add((&savedStaging{Checkpoint: Checkpoint{Position{Index: 7}, "key"}, tables: 2, bytes: 100}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeSavedStaging(b); err == nil && !bytes.Equal(s.append(nil), b) {
			t.Errorf("%x is read as %+v", b, s)
		}
	})
}

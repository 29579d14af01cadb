package snapshot

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/raftnet"
)

// A staged snapshot is removed if Raft does not install it. It can be installed only once, and only
// with its own token. Meanwhile the replica takes no snapshots of its own.
func TestStagedSnapshotThatIsGivenUp(t *testing.T) {
	t.Parallel()
	r, at := alone(t), entryID{10, 2}
	testkit.Must(t, r.Recover())
	logged(t, r, 1, 1)
	source, err := openStore(t, t.TempDir()).Data(r.cfg.Shard)
	testkit.Must(t, err)
	stage := func() *raftnet.Staged {
		t.Helper()
		state, err := source.Stream()
		testkit.Must(t, err)
		defer state.Close()
		staged, err := r.Receive(at.index, at.term, state)
		testkit.Must(t, err)
		return staged
	}
	offer := func(token []byte) error {
		t.Helper()
		s, err := r.Create(raft.SnapshotVersionMax, at.index, at.term, raft.Configuration{}, 1, nil)
		testkit.Must(t, err)
		_, err = s.Write(token)
		return errors.Join(err, s.Cancel())
	}
	there := func() bool {
		t.Helper()
		names, err := filepath.Glob(filepath.Join(r.dir, datadir.StoreDir, "stage", "*"))
		testkit.Must(t, err)
		return len(names) > 0
	}
	source.Apply([]fsm.Entry{{Index: at.index, Term: at.term}})

	old := stage()
	if err := r.Take(t.Context(), nil); err == nil {
		t.Error("the replica took a snapshot while another one waited for raft")
	}
	old.Release()
	if there() {
		t.Error("a snapshot that raft did not install is still there")
	}
	now := stage()
	if offer(old.Token) == nil || !there() {
		t.Error("the token of a discarded snapshot was accepted for another one")
	}
	testkit.Must(t, offer(now.Token))
	if offer(now.Token) == nil || there() {
		t.Error("a snapshot was taken twice")
	}
	now.Release()
	late := stage()
	logged(t, r, 2, at.index) // now the log has the snapshot's last entry
	if offer(late.Token) == nil || !there() {
		t.Error("a snapshot was taken over a log that has more")
	}
	late.Release()
	if there() {
		t.Error("a snapshot that nobody needs any more is still there")
	}
}

// tooLarge is a stream that fills the disk after a minute.
type tooLarge struct{ begun bool }

func (s *tooLarge) Read([]byte) (int, error) {
	s.begun = true
	time.Sleep(time.Minute)
	return 0, fsm.ErrNoRoom
}

func TestASnapshotThatDidNotFitIsNotReadAgainAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := alone(t)
		testkit.Must(t, r.Recover())
		for _, c := range []struct {
			pause time.Duration
			free  int64
			read  bool
		}{{0, 100, true}, {10 * time.Minute, 110, false}, {0, 200, true}, {0, 200, false}, {backoffFactor * time.Minute, 200, true}} {
			time.Sleep(c.pause)
			r.cfg.Disk = freeBytes(c.free)
			var stream tooLarge
			if _, err := r.Receive(10, 2, &stream); !errors.Is(err, fsm.ErrNoRoom) || stream.begun != c.read {
				t.Errorf("%+v: read: %v, error %v", c, stream.begun, err)
			}
		}
	})
}

type freeBytes int64

func (f freeBytes) Free() int64 { return int64(f) }

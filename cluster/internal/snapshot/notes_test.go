package snapshot

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
)

// logged appends entries of term 1 to a replica's log.
func logged(t *testing.T, r *parts, from, to uint64) {
	t.Helper()
	for i := from; i <= to; i++ {
		testkit.Must(t, r.cfg.Log.StoreLog(&raft.Log{Index: i, Term: 1, Type: raft.LogNoop}))
	}
}

// local begins a local snapshot, as Raft does.
func local(t *testing.T, r *parts, index uint64) raft.SnapshotSink {
	t.Helper()
	s, err := r.Create(1, index, 1, raft.Configuration{}, 1, nil)
	testkit.Must(t, err)
	testkit.Must(t, flushedState{r.cfg.State, r.cfg.Shard}.Persist(s))
	return s
}

// brought creates the state and the note that an installation leaves.
func brought(t *testing.T, r *parts, index, state uint64) {
	t.Helper()
	r.data.Apply([]fsm.Entry{{Index: state, Term: 1}})
	testkit.Must(t, r.adopt(&datadir.SnapshotNote{Index: index, Term: 1, State: state, Installed: true}))
}

// sound checks that the replica opens, as after a restart, and has lost nothing.
func sound(t *testing.T, r *parts) {
	t.Helper()
	testkit.Must(t, r.Recover())
	first, last := r.bounds(t)
	testkit.Must(t, datadir.CheckLog(first, last, r.data.Position().Index, 1, r.Note(), true))
}

// The state of an installed snapshot may be ahead of the log. The next local snapshot must preserve that.
func TestOwnSnapshotBehindTheStateThatWasInstalled(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	brought(t, r, 50, 70)
	logged(t, r, 51, 60)
	testkit.Must(t, local(t, r, 60).Close())
	if index, state := r.Covered(); index != 60 || state != 70 {
		t.Errorf("the snapshot stands for entry %d and state %d, want 60 and 70", index, state)
	}
	sound(t, r)
}

// Raft takes and installs snapshots in different goroutines: the newer one wins.
func TestSnapshotsThatOverlap(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	logged(t, r, 1, 10)
	r.data.Apply([]fsm.Entry{{Index: 10, Term: 1}})
	own := local(t, r, 10)
	brought(t, r, 50, 70)
	if own.Close() == nil {
		t.Error("an older snapshot replaced the one that was installed")
	}
	testkit.Must(t, local(t, r, 50).Close()) // installing the same snapshot again changes nothing
	if !r.taken.Load().Installed {
		t.Error("the snapshot that was installed is taken for the replica's own")
	}
	logged(t, r, 51, 80)
	testkit.Must(t, local(t, r, 60).Close())
	r.staged = &datadir.SnapshotNote{Index: 55, Term: 1, State: 55}
	if r.restore() == nil {
		t.Error("a snapshot was installed over a newer one")
	}
	sound(t, r)
}

// All entries after the local snapshot conflict with an offered one. Without them the replica must
// look as if its snapshot had been installed.
func TestLogThatIsCutToNothing(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	logged(t, r, 1, 10)
	r.data.Apply([]fsm.Entry{{Index: 9, Term: 1}})
	testkit.Must(t, local(t, r, 9).Close())
	testkit.Must(t, r.cfg.Log.DeleteRange(1, 9))
	r.foreign.Store(&entryID{index: 10, term: 2})
	sound(t, r)
	if first, last := r.bounds(t); first != 0 || last != 0 {
		t.Errorf("the log has entries %d to %d, want none", first, last)
	}
}

// An old announcement is ignored once the replica has advanced beyond it.
func TestAnnouncementLeftBehind(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	testkit.Must(t, r.cfg.Votes.Set(datadir.KeyInstalling, (&datadir.SnapshotNote{Index: 50, Term: 1, State: 70, Installed: true}).Append(nil)))
	logged(t, r, 1, 90)
	r.data.Apply([]fsm.Entry{{Index: 90, Term: 1}})
	testkit.Must(t, local(t, r, 80).Close())
	testkit.Must(t, r.cfg.Log.DeleteRange(1, 79))
	sound(t, r)
	if index, _ := r.Covered(); index != 80 {
		t.Errorf("the snapshot is at entry %d, want 80", index)
	}
}

// announced creates what an installation leaves if it is interrupted after the machine got its
// state, but before the log is trimmed.
func announced(t *testing.T, r *parts, note datadir.SnapshotNote) {
	t.Helper()
	testkit.Must(t, r.cfg.Votes.Set(datadir.KeyInstalling, note.Append(nil)))
	r.data.Apply([]fsm.Entry{{Index: note.State, Term: 1}})
}

// The leader does not know that its snapshot was installed and sends it again with a newer state;
// the node dies before that is recorded.
func TestTheSameSnapshotAgainIsInterrupted(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	brought(t, r, 50, 60)
	announced(t, r, datadir.SnapshotNote{Index: 50, Term: 1, State: 90, Installed: true})
	sound(t, r)
	if index, state := r.Covered(); index != 50 || state != 90 {
		t.Errorf("the snapshot stands for entry %d and state %d, want 50 and 90", index, state)
	}
}

// Another leader sends a newer snapshot with an older state than an earlier snapshot had.
func TestSnapshotOfAnOlderState(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	brought(t, r, 50, 90)
	r.staged = &datadir.SnapshotNote{Index: 60, Term: 1, State: 70, Installed: true}
	testkit.Must(t, r.restore())
	if index, state := r.Covered(); index != 60 || state != 90 {
		t.Errorf("the snapshot stands for entry %d and state %d, want 60 and 90", index, state)
	}
	sound(t, r)
}

// A snapshot without anything new still trims the log: the machine's state must be durable first.
func TestSnapshotOfWhatIsAppliedAlready(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	logged(t, r, 1, 90)
	r.data.Apply([]fsm.Entry{{Index: 90, Term: 1}})
	if at := durable(t, r); at.Index == 90 {
		t.Fatal("entry 90 is durable before anything made it so: the test proves nothing")
	}
	r.staged = &datadir.SnapshotNote{Index: 80, Term: 1, State: 85, Installed: true}
	testkit.Must(t, r.restore())
	if at := durable(t, r); at.Index != 90 {
		t.Errorf("the log is trimmed, and of the state entry %d is durable, want 90", at.Index)
	}
	sound(t, r)
}

// durable returns the position of the state on disk, as found by a node that starts after kill -9.
func durable(t *testing.T, r *parts) fsm.Position {
	t.Helper()
	dir := t.TempDir()
	testkit.Must(t, os.CopyFS(filepath.Join(dir, datadir.StoreDir), os.DirFS(filepath.Join(r.dir, datadir.StoreDir))))
	store, err := fsm.Open(fsm.Config{Dir: filepath.Join(dir, datadir.StoreDir), ReadOnly: true, Fatal: func(err error) { t.Error(err) }})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, store.Close()) }()
	data, err := store.Data(r.cfg.Shard)
	testkit.Must(t, err)
	return data.Position()
}

// A leader that does not know a replica's progress sends a snapshot of entries that the replica
// has. If that were refused, the leader would repeat it until it takes a newer snapshot.
func TestSnapshotOfWhatTheReplicaHolds(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	brought(t, r, 50, 55)
	logged(t, r, 51, 60)
	for _, c := range []struct {
		index, term uint64
		want        bool
	}{{40, 1, true}, {50, 1, true}, {55, 1, true}, {60, 1, true}, {60, 2, false}, {61, 1, false}} {
		if got := r.Holds(c.index, c.term); got != c.want {
			t.Errorf("entry %d of term %d: %v, want %v", c.index, c.term, got, c.want)
		}
	}
}

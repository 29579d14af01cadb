package snapshot

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/raftlog"
)

// parts is everything from which a replica's snapshots are made, on disk.
type parts struct {
	*Store
	dir  string
	data *fsm.Data
}

// alone returns a new replica.
func alone(t *testing.T) *parts {
	t.Helper()
	p := &parts{dir: t.TempDir()}
	fatal := func(err error) { t.Error(err) }
	logs, err := raftlog.Open(raftlog.Config{Dir: p.dir, Fatal: fatal})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, logs.Close()) })
	votes, err := raftlog.OpenVotes(raftlog.VotesConfig{Path: filepath.Join(p.dir, datadir.VotesFile), Fatal: fatal})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, votes.Close()) })
	store := openStore(t, filepath.Join(p.dir, datadir.StoreDir))
	const shard = 77
	p.data, err = store.Data(shard)
	testkit.Must(t, err)
	p.Store = New(Config{Shard: shard, Machine: p.data, State: store, Log: logs.Shard(shard), Votes: votes.Shard(shard), Fatal: fatal})
	return p
}

func openStore(t *testing.T, dir string) *fsm.Store {
	t.Helper()
	store, err := fsm.Open(fsm.Config{Dir: dir, Fatal: func(err error) { t.Error(err) }})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	return store
}

// bounds returns the first and the last entry of the log.
func (p *parts) bounds(t *testing.T) (first, last uint64) {
	t.Helper()
	first, err := p.cfg.Log.FirstIndex()
	testkit.Must(t, err)
	last, err = p.cfg.Log.LastIndex()
	testkit.Must(t, err)
	return first, last
}

// A log that begins after the snapshot has an entry with the snapshot's term at its index; all
// others are unchanged.
func TestLogShowsTheSnapshotsTerm(t *testing.T) {
	t.Parallel()
	r := alone(t)
	testkit.Must(t, r.Recover())
	entry := func(index, term uint64) *raft.Log {
		return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: []byte("x")}
	}
	testkit.Must(t, r.cfg.Log.StoreLogs([]*raft.Log{entry(1, 1), entry(2, 1), entry(3, 1)}))
	shown := r.Log()
	term := func(index uint64) uint64 {
		var e raft.Log
		if err := shown.GetLog(index, &e); err != nil {
			return 0
		}
		return e.Term
	}
	if term(2) != 1 || term(4) != 0 {
		t.Fatalf("terms %d and %d before the snapshot, want 1 and none", term(2), term(4))
	}
	testkit.Must(t, r.cfg.Log.DeleteRange(1, 2))
	testkit.Must(t, r.take(&datadir.SnapshotNote{Index: 2, Term: 7, State: 2}))
	if term(1) != 0 || term(2) != 7 || term(3) != 1 {
		t.Errorf("terms %d, %d, %d, want none, 7 (the snapshot's), 1", term(1), term(2), term(3))
	}
	testkit.Must(t, r.take(&datadir.SnapshotNote{Index: 9, Term: 8, State: 9}))
	if term(9) != 8 {
		t.Errorf("term %d at a snapshot beyond the log, want 8", term(9))
	}
}

func TestASnapshotOfTheStoredState(t *testing.T) {
	t.Parallel()
	configuration := func(index uint64, server raft.ServerID) *raft.Log {
		data := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: server, Address: "a"}}})
		return &raft.Log{Index: index, Term: 1, Type: raft.LogConfiguration, Data: data}
	}
	for name, c := range map[string]struct {
		applied   fsm.Entry
		wantFirst uint64 // 1: no snapshot
	}{
		"a state in the log":       {fsm.Entry{Index: 3, Term: 1}, 4},
		"a state ahead of the log": {fsm.Entry{Index: 9, Term: 1}, 1},
		"a state of another term":  {fsm.Entry{Index: 3, Term: 2}, 1},
	} {
		r := alone(t)
		testkit.Must(t, r.Recover())
		testkit.Must(t, r.cfg.Log.StoreLogs([]*raft.Log{configuration(1, "first"), configuration(2, "applied"), {Index: 3, Term: 1}, configuration(4, "later")}))
		testkit.Must(t, r.data.Apply([]fsm.Entry{c.applied})[0].Err)
		testkit.Must(t, r.TakeStored())
		testkit.Must(t, r.Recover())
		first, last := r.bounds(t)
		note := r.Note()
		if first != c.wantFirst || last != 4 || (note == nil) != (first == 1) {
			t.Errorf("%s: got the entries %d to %d and the snapshot %+v, want %d to 4", name, first, last, note, c.wantFirst)
		}
		if note != nil && (note.Index != 3 || note.Term != 1 || note.ConfigIndex != 2 || note.Config.Servers[0].ID != "applied") {
			t.Errorf("%s: got the snapshot %+v, want one at entry 3 with the configuration of entry 2", name, note)
		}
	}
}

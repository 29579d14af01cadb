package replica

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/raftlog"
)

// countingLog records which entries are read.
type countingLog struct {
	raft.LogStore
	read []uint64
}

func (l *countingLog) GetLog(index uint64, e *raft.Log) error {
	l.read = append(l.read, index)
	return l.LogStore.GetLog(index, e)
}

func TestAStartReadsOnlyConfigurations(t *testing.T) {
	dir := t.TempDir()
	journal, err := raftlog.Open(raftlog.Config{Dir: dir})
	testkit.Must(t, err)
	var entries []*raft.Log
	for i := range uint64(100) {
		entries = append(entries, &raft.Log{Index: i + 1, Term: 1, Data: []byte("command")})
	}
	servers := raft.Configuration{Servers: []raft.Server{{ID: "other", Address: "other"}}}
	entries[39].Type, entries[39].Data = raft.LogConfiguration, raft.EncodeConfiguration(servers)
	testkit.Must(t, journal.Shard(1).StoreLogs(entries))
	testkit.Must(t, journal.Close())
	journal, err = raftlog.Open(raftlog.Config{Dir: dir})
	testkit.Must(t, err)
	defer journal.Close()

	counted := &countingLog{LogStore: journal.Shard(1)}
	log, err := newStartLog(counted, journal.Shard(1), 0)
	testkit.Must(t, err)
	cfg := raft.DefaultConfig()
	cfg.LocalID = "self"
	_, trans := raft.NewInmemTransport("self")
	found, err := raft.GetConfiguration(cfg, &raft.MockFSM{}, log, raft.NewInmemStore(), raft.NewInmemSnapshotStore(), trans)
	testkit.Must(t, err)
	log.mustBeScanned()
	if want := []uint64{100, 40, 100}; !slices.Equal(found.Servers, servers.Servers) || !slices.Equal(counted.read, want) {
		t.Errorf("Raft found %v by reading the entries %v, want %v by reading %v", found, counted.read, servers, want)
	}
	var e raft.Log
	testkit.Must(t, log.GetLog(7, &e))
	if string(e.Data) != "command" {
		t.Errorf("after the start, entry 7 is %+v", e)
	}
}

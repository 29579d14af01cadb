package replica

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// replicaWith returns a replica without Raft whose shard has applied commands.
func replicaWith(t *testing.T, commands ...[]byte) *Replica {
	store, err := fsm.Open(fsm.Config{Dir: t.TempDir()})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	data, err := store.Data(1)
	testkit.Must(t, err)
	entries := []fsm.Entry{{Index: 1, Term: 1, Command: codec.AppendLead(nil, 0, sharding.Slots-1)}}
	for i, command := range commands {
		entries = append(entries, fsm.Entry{Index: uint64(2 + i), Term: 1, Command: command})
	}
	for _, result := range data.Apply(entries) {
		testkit.Must(t, result.Err)
	}
	return &Replica{cfg: &Config{maxSessionBytes: 1000}, shard: 1, data: data}
}

func TestLargeSessionsDoNotShareEntries(t *testing.T) {
	var commands [][]byte
	for seq := range uint64(200) { // calls that are never acknowledged
		commands = append(commands, codec.AppendIncrement(nil, codec.Origin{Client: 1, Seq: 1 + seq}, 1, "n", 1))
	}
	deletes := [][]byte{codec.AppendDelete(nil, codec.Origin{Client: 1}, 1, []string{"a"}), codec.AppendDelete(nil, codec.Origin{Client: 2}, 1, []string{"b"})}
	for r, want := range map[*Replica]int{replicaWith(t): 1, replicaWith(t, commands...): 2} {
		if got := len(bundled(deletes, r.bundlingRule(deletes))); got != want || errors.Is(r.checkSessions(), kv.ErrBusy) != (want == 2) {
			t.Errorf("with sessions of %d bytes: got %d entries and %v, want %d", r.data.SessionBytes(), got, r.checkSessions(), want)
		}
	}
}

// newClients returns a bundle in which each of n clients writes once.
func newClients(first, n uint64) []byte {
	var commands [][]byte
	for i := range n {
		commands = append(commands, codec.AppendDelete(nil, codec.Origin{Client: first + i, Seq: 1}, 1, nil))
	}
	return codec.AppendBundle(nil, commands)
}

func TestManyClientsNeedASpill(t *testing.T) {
	testkit.SkipIfShort(t)
	var bundles [][]byte
	for first := uint64(1); first < 60_000; first += 2000 {
		bundles = append(bundles, newClients(first, 2000))
	}
	r := replicaWith(t, bundles...)
	if !r.needsSpill() {
		t.Error("no spill is due")
	}
}

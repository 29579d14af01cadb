package fsm

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
)

// A replica that has restarted must forget the same session first as one that has not.
func TestSessionsOfOneEntryKeepTheirOrderAfterARestart(t *testing.T) {
	fs := vfs.NewMem()
	order := func(d *Data) (clients []uint64) {
		for _, s := range d.state.Sessions() {
			clients = append(clients, s.Client)
		}
		return clients
	}
	bundle := func(index uint64, clients ...uint64) Entry {
		var commands [][]byte
		for _, client := range clients {
			commands = append(commands, codec.AppendDelete(nil, codec.Origin{Client: client, Seq: index}, 1, []string{"k"}))
		}
		return Entry{Index: index, Term: 1, Command: codec.AppendBundle(nil, commands)}
	}
	s := openCrashing(t, fs)
	d := leading(t, s, 1)
	d.Apply([]Entry{bundle(2, 9, 5, 8), bundle(3, 7, 5, 3, 7)})
	before := order(d)
	closeStore(t, s)
	s = openCrashing(t, fs)
	defer closeStore(t, s)
	if after, want := order(dataOf(t, s, 1)), []uint64{8, 9, 3, 5, 7}; !slices.Equal(before, want) || !slices.Equal(after, want) {
		t.Errorf("the order is %v, and %v after a restart, want %v", before, after, want)
	}
}

package fsm

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestKeyspaceLeftWhileStaging: a shard returns to a node that still has its child. Its first entries are applied while a
// snapshot is staged. Restore must not leave rows in the keyspace that the shard had until then, because newKeyspace may
// return its number again after a restart.
func TestKeyspaceLeftWhileStaging(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs)
	d := leading(t, s, 1)
	mustApply(t, d, set(2, 1, lower[0], "deleted later"), splitAt(3, half), del(4, 1, lower[0]), set(5, 1, lower[1], "v"))
	state, want := streamed(t, d), hashOf(t, d)
	drop := func() {
		t.Helper()
		if err := s.Drop(1); err != nil {
			t.Fatal(err)
		}
	}

	drop()
	dataOf(t, s, 1) // a joining replica: it has no rows yet
	if err := stage(t, s, 1, state); err != nil {
		t.Fatal(err)
	}
	mustApply(t, leading(t, s, 1), set(2, 1, lower[0], "deleted later"))
	if err := s.Restore(1); err != nil {
		t.Fatal(err)
	}
	drop() // the shard moves away again

	closeStore(t, s)
	s = openOn(t, fs)
	defer func() { closeStore(t, s) }()
	d = dataOf(t, s, 1) // and returns
	install(t, s, 1, state)
	if got := hashOf(t, d); got != want {
		t.Errorf("the restored shard is %+v, want %+v", got, want)
	}
	if got := look(t, d, 1, lower[0]); got[0] != "-" {
		t.Errorf("a deleted key has returned: %q", got)
	}
}

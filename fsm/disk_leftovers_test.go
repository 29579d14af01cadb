package fsm

import (
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// If the disk is completely full, the space of an earlier manifest may be all that there is for the next one.
func TestEarlierManifestsAreLeftovers(t *testing.T) {
	dir := t.TempDir()
	open := func() *Store {
		s, err := Open(Config{Dir: dir, Fatal: func(err error) { t.Error(err) }})
		testkit.Must(t, err)
		return s
	}
	manifests := func() []string {
		names, err := filepath.Glob(filepath.Join(dir, "MANIFEST-*"))
		testkit.Must(t, err)
		return names
	}
	s := open()
	keys := storeValues(t, leading(t, s, 1), "k", 1, []byte("v"))
	testkit.Must(t, s.Close())
	testkit.Must(t, open().Close())
	before := manifests()
	testkit.Must(t, RemoveLeftovers(dir))
	if after := manifests(); len(before) != 2 || !slices.Equal(after, before[1:]) {
		t.Errorf("got the manifests %q of %q, want only the second of two", after, before)
	}

	s = open()
	defer closeStore(t, s)
	d, err := s.Data(1)
	testkit.Must(t, err)
	if got := pairsOf(t, d, keys)[0].Value; string(got) != "v" {
		t.Errorf("got the value %q, want v", got)
	}
}

func TestPebblesFatalErrorsKeepTheirCause(t *testing.T) {
	var got error
	pebbleLog{fatal: func(err error) { got = err }}.Fatalf("MANIFEST flush failed: %v", syscall.ENOSPC)
	if want := "MANIFEST flush failed: " + syscall.ENOSPC.Error(); !IsNoRoom(got) || got.Error() != want {
		t.Errorf("got %q, for which IsNoRoom is %t; want %q and true", got, IsNoRoom(got), want)
	}
}

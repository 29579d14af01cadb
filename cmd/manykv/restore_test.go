package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// TestANewClusterBacksUpBeforeItsRestore replaces a lost cluster with one of the same name, whose
// scheduled backups go to the same directory before anybody restores it.
func TestANewClusterBacksUpBeforeItsRestore(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	lost, fresh := &site{t: t, dir: t.TempDir(), apart: true}, &site{t: t, dir: t.TempDir(), apart: true}
	for _, s := range []*site{lost, fresh} {
		s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1))).says("The cluster is ready.")
	}
	dir, night := t.TempDir(), 0
	nightly := func(s *site) string { // dates each backup back, so that the next need not wait for another second
		t.Helper()
		_, made, _ := strings.Cut(s.must("", "backup", dir, "--keep", "1"), ": ")
		made, _, _ = strings.Cut(made, "\n")
		night++
		name := filepath.Join(dir, fmt.Sprintf("manykv-202001%02dT030000Z.backup", night))
		if err := os.Rename(made, name); err != nil {
			t.Fatal(err)
		}
		return name
	}
	lost.must("", "set", "files", "k", "precious", "--create")
	wanted := nightly(lost)
	nightly(fresh)
	empty := nightly(fresh)
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) != 2 || left[0] != wanted || left[1] != empty {
		t.Fatalf("got %q, want the newest backup of each cluster", left)
	}
	if r := fresh.run("", "restore", dir); r.code != 0 || !strings.Contains(r.stdout, wanted) || !strings.Contains(r.stderr, empty) {
		t.Fatalf("got %+v, want that it restores %s and says that it skips %s", r, wanted, empty)
	}
	fresh.expect(0, "precious", "get", "files", "k")

	// The cluster's next backup has data, which may be that of an interrupted restore.
	fresh.must("", "set", "files", "k", "other")
	nightly(fresh)
	fresh.run("", "restore", dir, "--existing").mustFail(t, exitcode.Failed, wanted)
	fresh.must("", "restore", wanted, "--existing")
	fresh.expect(0, "precious", "get", "files", "k")
}

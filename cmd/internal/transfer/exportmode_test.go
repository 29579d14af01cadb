//go:build unix

package transfer

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/testkit"
)

func TestExportsArePrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	m := transfertest.New("a", "b/c/d")
	testkit.Must(t, os.Mkdir(in("old"), 0o755))
	for name, content := range map[string][]byte{"again.part": nil, "resumed.part": nil, "old/a": m.Values["a"]} {
		testkit.Must(t, os.WriteFile(in(name), content, 0o644))
	}
	for _, name := range []string{"new", "again", "resumed"} {
		_, err := Config{}.ExportFile(t.Context(), m, transfertest.HashOf, in(name), name == "resumed")
		testkit.Must(t, err)
	}
	for _, name := range []string{"old", "made/below"} {
		_, err := Config{}.ExportDir(t.Context(), m, in(name))
		testkit.Must(t, err)
	}
	part, err := beginPart(in("stopped"), origin{Prefix: "prefix"})
	testkit.Must(t, err)
	testkit.Must(t, part.keep())
	for name, want := range map[string]fs.FileMode{
		"new": 0o600, "again": 0o600, "resumed": 0o600, "stopped.part": 0o600, "stopped.part.origin": 0o600,
		"old": 0o755, "old/a": 0o644, "old/b": 0o700, "old/b/c": 0o700, "old/b/c/d": 0o600, "made": 0o700, "made/below": 0o700,
	} {
		info, err := os.Stat(in(name))
		testkit.Must(t, err)
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s: got the mode %o, want %o", name, got, want)
		}
	}
}

package testkit

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// UsesSources makes go test repeat a test after any change to the module. A test that builds a program must call it,
// because the cache knows only the files that the test itself has opened.
func UsesSources(t testing.TB) {
	t.Helper()
	goMod, err := exec.CommandContext(t.Context(), "go", "env", "GOMOD").Output()
	Must(t, err)

	// The cache records the size and time of every file in a directory that is read.
	Must(t, filepath.WalkDir(filepath.Dir(string(goMod)), func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && (entry.Name() == "bin" || strings.HasPrefix(entry.Name(), ".")) {
			return filepath.SkipDir
		}
		return err
	}))
}

package terminal

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheProgramIsNamedAsUsersCanTypeIt(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir, other := t.TempDir(), t.TempDir()
	if err := os.Symlink(program, filepath.Join(dir, "manykv")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(other, "manykv"), nil, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ path, started, want string }{
		{"", "bin/manykv", "bin/manykv"},
		{dir, "bin/manykv", "manykv"},
		{other, "bin/manykv", "bin/manykv"}, // another program, perhaps another version
		{other, "kv", "kv"},                 // found in PATH by this name
	} {
		t.Setenv("PATH", c.path)
		if got := typedAs(c.started); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

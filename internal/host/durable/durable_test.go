package durable

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReplace(t *testing.T) {
	dir := t.TempDir()
	path, unfinished := filepath.Join(dir, "file"), filepath.Join(dir, "file.new")
	want := func(text string, names int) {
		t.Helper()
		b, err := os.ReadFile(path)
		left, listErr := os.ReadDir(dir)
		if err != nil || listErr != nil || string(b) != text || len(left) != names {
			t.Errorf("got %q and %v, %v, %v; want %q and %d names", b, left, err, listErr, text, names)
		}
	}
	for _, text := range []string{"the first", "new"} {
		if err := Replace(path, unfinished, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		want(text, 1)
	}
	if err := os.Mkdir(unfinished, 0o700); err != nil {
		t.Fatal(err)
	}
	if Replace(path, unfinished, []byte("newer"), 0o600) == nil {
		t.Error("a directory was written to")
	}
	want("new", 2)
}

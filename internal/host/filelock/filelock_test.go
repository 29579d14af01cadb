package filelock

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestLocks(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	open := func() *os.File {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() }) // again, for most
		return f
	}
	for _, c := range []struct {
		name          string
		first, second func(*os.File) error
		want          error
	}{
		{"exclusive twice", Exclusive, Exclusive, ErrLocked},
		{"shared during exclusive", Exclusive, Shared, ErrLocked},
		{"exclusive during shared", Shared, Exclusive, ErrLocked},
		{"shared twice", Shared, Shared, nil},
	} {
		first, second := open(), open()
		if err := c.first(first); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if err := c.second(second); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
		if _, err := second.WriteString("not kept out"); err != nil {
			t.Errorf("%s: write to the locked file: %v", c.name, err)
		}
		if err := errors.Join(first.Close(), c.second(second), second.Close()); err != nil {
			t.Errorf("%s: after the first lock: %v", c.name, err)
		}
	}
}

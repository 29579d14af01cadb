package datadir

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
)

func TestDataDirectory(t *testing.T) {
	path := t.TempDir()
	open := func() (*Dir, error) { return Open(path, "n1") }
	d, err := open()
	testkit.Must(t, err)
	if _, err := open(); err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("opened twice: %v", err)
	}
	storage := d.Identity().Storage
	testkit.Must(t, d.Update(func(id *Identity) error {
		id.Promise, id.Founded = &twoNodes, true
		return nil
	}))
	testkit.Must(t, d.Close())
	for _, name := range []string{journalDir, VotesFile} {
		testkit.Must(t, os.WriteFile(d.Path(name), nil, 0o600))
	}
	d, err = open()
	testkit.Must(t, err)
	if id := d.Identity(); id.Storage != storage || !reflect.DeepEqual(d.Founded(), &twoNodes) {
		t.Errorf("read back: %+v", id)
	}
	testkit.Must(t, d.Close())

	whole, err := os.ReadFile(filepath.Join(path, identityFile))
	testkit.Must(t, err)
	for _, c := range []struct {
		name  string
		bytes []byte
		want  string
	}{
		{"truncated", whole[:10], "truncated"},
		{"a flipped bit", append(bytes.Replace(whole[:len(whole)-1], []byte("n1"), []byte("n2"), 1), '\n'), "checksum"},
		{"empty", nil, "truncated"},
	} {
		testkit.Must(t, os.WriteFile(filepath.Join(path, identityFile), c.bytes, 0o600))
		if _, err := open(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
	testkit.Must(t, os.Remove(filepath.Join(path, identityFile)))
	if _, err := open(); err == nil || !strings.Contains(err.Error(), "no identity.json") {
		t.Errorf("without identity: %v", err)
	}
}

func TestDirectoryOfANewerVersion(t *testing.T) {
	path := t.TempDir()
	d, err := Open(path, "n1")
	testkit.Must(t, err)
	testkit.Must(t, d.Update(func(id *Identity) error {
		id.Version = codec.NewestVersion + 1
		return nil
	}))
	testkit.Must(t, d.Close())
	want := fmt.Sprintf("update this node (it has format version %d, this program reads up to %d)", codec.NewestVersion+1, codec.NewestVersion)
	if _, err := Open(path, "n1"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v", err)
	}
}

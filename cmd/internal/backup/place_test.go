package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func place(t *testing.T, text string) *Place {
	t.Helper()
	p, err := OpenPlace(t.Context(), text)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func names(t *testing.T, dir string) (all []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

func TestABackupHasItsNameOnlyOnceItIsWhole(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "a.backup")
	lost := errors.New("lost")
	_, err := place(t, name).Write(t.Context(), anyCluster, func(w io.Writer) error {
		if _, err := w.Write(sample(t)); err != nil {
			return err
		}
		if got := names(t, dir); !slices.Equal(got, []string{"a.backup.part"}) {
			t.Errorf("got %q while it is written, want only a part", got)
		}
		return lost
	})
	if !errors.Is(err, lost) || len(names(t, dir)) != 0 {
		t.Errorf("got %v and files %q, want %v and none", err, names(t, dir), lost)
	}
	write := func(w io.Writer) error {
		_, err := w.Write(sample(t))
		return err
	}
	if path, err := place(t, name).Write(t.Context(), anyCluster, write); path != name || err != nil {
		t.Errorf("got %s, %v, want %s", path, err, name)
	}
	if info, err := os.Stat(name); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v, want a file that only its owner reads", info.Mode(), err)
	}
	if _, err := place(t, name).Write(t.Context(), anyCluster, write); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("got %v, want an error, because it exists", err)
	}
}

func TestADirectoryOfBackups(t *testing.T) {
	dir := t.TempDir() + "/new/"
	p := place(t, dir)
	if _, _, _, err := p.Open(t.Context()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want an error, because the directory does not exist", err)
	}
	path, err := p.Write(t.Context(), anyCluster, func(w io.Writer) error {
		_, err := w.Write(sample(t))
		return err
	})
	if err != nil || !namePattern.MatchString(filepath.Base(path)) {
		t.Fatalf("got %s, %v", path, err)
	}
	// Older ones, a killed one, one that is being made, and files of somebody else.
	for _, name := range []string{"manykv-20200101T000000Z.backup", "manykv-20210101T000000Z.backup", "manykv-20200101T000000Z.backup.part", "manykv-20990101T000000Z.backup.part", "notes", "zzz.part"} {
		if err := os.WriteFile(dir+name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	old := time.Now().Add(-2 * leftoverAge)
	if err := errors.Join(os.Chtimes(dir+"manykv-20200101T000000Z.backup.part", old, old), os.Chtimes(dir+"zzz.part", old, old)); err != nil {
		t.Fatal(err)
	}
	_, newest, done, err := p.Open(t.Context())
	if err != nil || newest != path {
		t.Fatalf("got %s, %v, want the newest, %s", newest, err, path)
	}
	done()
	folder(dir).removeLeftovers()
	if got, want := names(t, dir), []string{"manykv-20200101T000000Z.backup", "manykv-20210101T000000Z.backup", filepath.Base(path), "manykv-20990101T000000Z.backup.part", "notes", "zzz.part"}; !slices.Equal(got, want) {
		t.Errorf("got files %q, want %q", got, want)
	}
}

func TestPlaces(t *testing.T) {
	dir := t.TempDir()
	awsEnvironment(t, "http://127.0.0.1:1")
	for text, isDir := range map[string]bool{
		dir: true, dir + "/": true, dir + "/new": false, dir + "/new/": true,
		"s3://b": true, "s3://b/": true, "s3://b/a": false, "s3://b/a/": true, "s3://b/a/c": false,
	} {
		if p := place(t, text); p.IsDir() != isDir {
			t.Errorf("%s: got directory %v, want %v", text, p.IsDir(), isDir)
		}
	}
	for _, text := range []string{"", "-", "s3://", "s3:///a", "http://b/a", "gs://b/a"} {
		if _, err := OpenPlace(t.Context(), text); err == nil {
			t.Errorf("%s: got no error", text)
		}
	}
}

func TestWhatIsNoBackup(t *testing.T) {
	name := filepath.Join(t.TempDir(), "a")
	whole := string(sample(t))
	for text, want := range map[string]string{
		strings.Repeat(`{"key":"k","value":"v"}`+"\n", 10): "this is not a manykv backup",
		strings.Replace(whole, "backup 1", "backup 2", 1):  "made by a newer version",
		"": "it has only 0 bytes",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, _, err := place(t, name).Open(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// anyCluster is the ID for backups that are not encrypted, which do not use it.
const anyCluster = 0

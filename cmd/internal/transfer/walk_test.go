package transfer

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
)

// lay creates a tree: a name with " -> " is a link, one that ends with '/' a directory,
// any other a file that contains its own name.
func lay(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		link, to, isLink := strings.Cut(name, " -> ")
		path := filepath.Join(dir, link)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		var err error
		switch {
		case isLink:
			err = os.Symlink(strings.ReplaceAll(to, "DIR", dir), path)
		case strings.HasSuffix(name, "/"):
			err = os.MkdirAll(path, 0o700)
		default:
			err = os.WriteFile(path, []byte(name), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestLinksAreFollowedOrNamed(t *testing.T) {
	for _, c := range []struct {
		name    string
		tree    []string
		from    string
		follow  bool
		want    string // KEY=CONTENT, of all keys
		leftOut string // FILE: WHY, of all that is
	}{
		{"a link to a file", []string{"a", "b/link -> ../a", "abs -> DIR/a"}, "", false, "a=a abs=a b/link=a", ""},
		{"a link to a link", []string{"a", "b -> c", "c -> a"}, "", false, "a=a b=a c=a", ""},
		{"a link to a directory", []string{"d/a", "e -> d"}, "", false, "d/a=d/a", "e: a link to the directory d"},
		{"a link to a directory, followed", []string{"d/a", "e -> d"}, "", true, "d/a=d/a e/a=d/a", ""},
		{"a link out of it", []string{"store/x", "www/index.html -> ../store/x"}, "www", false, "", "index.html: a link to outside the directory: DIR/store/x"},
		{"a link out of it, followed", []string{"store/x", "www/index.html -> ../store/x", "www/all -> ../store"}, "www", true, "all/x=store/x index.html=store/x", ""},
		{"a link to nowhere", []string{"a", "b -> none"}, "", true, "a=a", "b: a broken link: lstat DIR/none: no such file or directory"},
		{"a link to itself", []string{"a", "b -> b"}, "", true, "a=a", "b: a broken link: EvalSymlinks: too many links"},
		{"a loop of directories", []string{"d/a", "d/up -> ..", "e/f -> ../d"}, "", true,
			"d/a=d/a e/f/a=d/a", "d/up: a link to a parent directory\ne/f/up: a link to a parent directory"},
		{"a mounted ConfigMap", []string{"..2026/app.conf", "..2026/sub/x", "..data -> ..2026", "app.conf -> ..data/app.conf", "sub -> ..data/sub"}, "", false,
			"app.conf=..2026/app.conf sub/x=..2026/sub/x", ""},
		{"a mount below it", []string{"etc/..1/k", "etc/..data -> ..1", "etc/k -> ..data/k", "..mine"}, "", false, "..mine=..mine etc/k=etc/..1/k", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, err := filepath.EvalSymlinks(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			lay(t, dir, c.tree...)
			m, from := transfertest.New(), filepath.Join(dir, c.from)
			cfg := Config{Follow: c.follow}
			sum, err := cfg.ImportDir(t.Context(), from, m, StateFile{})
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, key := range slices.Sorted(maps.Keys(m.Values)) {
				got += fmt.Sprintf(" %s=%s", key, m.Values[key])
			}
			got = strings.TrimSpace(got)
			if got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
			var left []string
			for _, r := range sum.LeftOut.First {
				left = append(left, r.File+": "+strings.ReplaceAll(r.Why, dir, "DIR"))
			}
			if got := strings.Join(left, "\n"); got != c.leftOut || sum.Skipped.Count > 0 {
				t.Errorf("got left out\n%s\nand skipped %+v, want\n%s", got, sum.Skipped, c.leftOut)
			}
			compared, err := cfg.VerifyDir(t.Context(), from, m)
			if err != nil || compared.Files != sum.Files || compared.Differing.Count > 0 {
				t.Errorf("got %+v, %v, want %d files, all alike", compared, err, sum.Files)
			}
		})
	}
}

func TestFilesBelowADirectoryWhoseNameIsNotUTF8AreNamed(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("other systems refuse such names")
	}
	dir := t.TempDir()
	lay(t, dir, "ok", "caf\xe9/a", "caf\xe9/b")
	m := transfertest.New()
	sum, err := Config{}.ImportDir(t.Context(), dir, m, StateFile{})
	if err != nil || sum.Files != 1 || sum.Skipped.Count != 2 {
		t.Fatalf("got %+v, %v, want one file and two skipped", sum, err)
	}
	if got := sum.Skipped.First[0]; got.File != "caf\uFFFD/a" || !strings.HasSuffix(got.Why, `key "caf\xe9/a" is not valid UTF-8`) {
		t.Errorf("got %+v, want the file and the reason", got)
	}
}

// TestAnImportGoesOnAfterALink: the last file is found through its link.
func TestAnImportGoesOnAfterALink(t *testing.T) {
	dir, state := t.TempDir(), filepath.Join(t.TempDir(), "state")
	for i := range batchKeys {
		lay(t, dir, fmt.Sprintf("f%03d -> ../z", i))
	}
	lay(t, filepath.Dir(dir), "z")
	lay(t, dir, "g")
	m := transfertest.New()
	killedAfter(m, 1)
	cfg := Config{Parallel: 1, Follow: true}
	if _, err := cfg.ImportDir(t.Context(), dir, m, StateFile{Name: state}); err == nil {
		t.Fatal("got no error of an import that was stopped")
	}
	m.Before = nil
	sum, err := cfg.ImportDir(t.Context(), dir, m, StateFile{Name: state})
	if err != nil || sum.Files != 1 || sum.Earlier != batchKeys || len(m.Values) != batchKeys+1 {
		t.Errorf("got %+v, %v and %d keys, want the last file alone", sum, err, len(m.Values))
	}
}

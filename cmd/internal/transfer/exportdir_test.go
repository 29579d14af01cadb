package transfer

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

func TestAnExportToADirectoryRestoresWhatWasImported(t *testing.T) {
	source, dir := t.TempDir(), filepath.Join(t.TempDir(), "new", "dir")
	lay(t, source, "a", "b/c/d", "b/e", ".hidden", "ü x", "b/..x")
	m := transfertest.New()
	if _, err := (Config{}).ImportDir(t.Context(), source, m, StateFile{}); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second run finds equal files
		sum, err := Config{}.ExportDir(t.Context(), m, dir)
		if err != nil || sum.Files != 6 || sum.Skipped.Count > 0 {
			t.Fatalf("got %+v, %v, want 6 files", sum, err)
		}
	}
	compared, err := Config{}.VerifyDir(t.Context(), dir, m)
	if err != nil || compared.Files != 6 || compared.Differing.Count+compared.Skipped.Count > 0 {
		t.Errorf("got %+v, %v, want the 6 files and no other", compared, err)
	}
}

// TestKeysThatAreNoPathsAreNamed, and nothing is written outside the directory.
func TestKeysThatAreNoPathsAreNamed(t *testing.T) {
	above := t.TempDir()
	dir := filepath.Join(above, "dir")
	lay(t, above, "outside/")
	lay(t, dir, "there", "out -> ../outside")
	keys := map[string]string{
		"": "the empty key", "/etc/x": "absolute", "../x": "'..'", "a/../../x": "'..'", ".": "'.'", "a//b": "an empty part", "dir/": "name of a directory",
		"nul\x00": "NUL", "there": "different content", "there/below": "taken by the file of another key", "out/x": "escapes",
		strings.Repeat("n", 300): "name too long", unfinished: "being written",
	}
	m := transfertest.New("good")
	for key := range keys {
		m.Values[key] = []byte("new")
	}
	sum, err := Config{}.ExportDir(t.Context(), m, dir)
	if err != nil || sum.Files != 1 || sum.Skipped.Count != len(keys) {
		t.Fatalf("got %+v, %v, want one file and %d skipped", sum, err, len(keys))
	}
	for _, r := range sum.Skipped.First {
		if !strings.Contains(r.Why, keys[r.Key]) {
			t.Errorf("%q: got %s, want %s", r.Key, r.Why, keys[r.Key])
		}
	}
	var names []string
	for _, in := range []string{above, dir, filepath.Join(above, "outside")} {
		entries, err := os.ReadDir(in)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			names = append(names, e.Name())
		}
	}
	if want := []string{"dir", "outside", "good", "out", "there"}; !slices.Equal(names, want) {
		t.Errorf("got %q, want %q", names, want)
	}
}

func TestOfAKeyThatIsAFileAndADirectoryOneIsNamed(t *testing.T) {
	dir := t.TempDir()
	m := transfertest.New("a", "a/b", "c/d/e", "c/d", "c")
	sum, err := Config{}.ExportDir(t.Context(), m, dir)
	if err != nil || sum.Files != 2 || sum.Skipped.Count != 3 {
		t.Errorf("got %+v, %v, want two files and three skipped", sum, err)
	}
}

func TestAnExportToADirectoryGoesOn(t *testing.T) {
	dir := t.TempDir()
	m := transfertest.New(transfertest.Keys(3 * transfertest.PageKeys)...)
	killedAfter(m, 3)
	_, err := Config{}.ExportDir(t.Context(), m, dir)
	if _, stopped := errors.AsType[Stopped](err); !stopped || !errors.Is(err, kv.ErrAccessDenied) {
		t.Fatalf("got %v, want %v, and that it can go on", err, kv.ErrAccessDenied)
	}
	m.Before = nil
	writeFile(t, dir, unfinished, []byte("of an export that was killed"))
	sum, err := Config{}.ExportDir(t.Context(), m, dir)
	if err != nil || sum.Files != int64(len(m.Values)) || sum.Skipped.Count > 0 {
		t.Errorf("got %+v, %v, want all %d", sum, err, len(m.Values))
	}
	if _, err := os.Stat(filepath.Join(dir, unfinished)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want nothing unfinished", err)
	}
}

func TestAFileThatCannotGetItsNameHoldsUpNoOther(t *testing.T) {
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = root.Close() }()                          // it has no more to write
	r := &restored{root: root, done: newCounter(), made: "gone"} // it was made, and somebody removed it
	for _, key := range []string{"gone/a", "b"} {
		if err := r.write(key, &kv.Item{Value: []byte(key)}); err != nil {
			t.Fatal(err)
		}
	}
	if r.done.keys.Load() != 1 || r.skipped.Count != 1 {
		t.Errorf("wrote %d files and skipped %+v, want b and gone/a", r.done.keys.Load(), r.skipped)
	}
}

func TestADirectoryGetsPairsThatExpireOnlyOnRequest(t *testing.T) {
	m, dir := transfertest.New("expires", "stays"), t.TempDir()
	m.TTL["expires"] = time.Hour
	sum, err := Config{}.ExportDir(t.Context(), m, dir)
	if err != nil || sum.Files != 1 || sum.Failure() == nil || !strings.Contains(sum.Remarks(), `"expires": it expires`) {
		t.Errorf("got %+v, %v, want one file, and a failure that names the other key", sum, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "expires")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no file for the pair that expires", err)
	}
	sum, err = Config{Output: Output{NoExpiry: true}}.ExportDir(t.Context(), m, dir)
	if err != nil || sum.Files != 2 || sum.Failure() != nil {
		t.Errorf("with NoExpiry: got %+v, %v, want both files", sum, err)
	}
}

package transfer

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func loadState(t *testing.T) StateFile {
	return StateFile{Name: filepath.Join(t.TempDir(), "state"), Bucket: "load", BucketID: "1-1", Replaces: "prices"}
}

// A batch that has failed may be partly applied, so its pairs would stay in the load.
func TestALoadRefusesChangesToBatchesInFlight(t *testing.T) {
	m, state := transfertest.New(), loadState(t)
	load := func(text string) error {
		_, err := importFrom(t.Context(), Config{Parallel: 1, Stdin: strings.NewReader(text)}, "-", m, state)
		return err
	}
	m.Before = func(call, _ int) error {
		if call == 2 {
			return kv.ErrNoSpace
		}
		return nil
	}
	source := pairLines(0, 3000)
	if load(source) == nil {
		t.Fatal("got no error from a full disk")
	}
	for _, other := range []string{strings.Replace(source, `"k1500"`, `"other"`, 1), pairLines(0, 1500)} {
		if err := load(other); err == nil || !strings.Contains(err.Error(), "already loaded") || m.Calls != 2 {
			t.Errorf("got %v after %d calls, want a refusal without a third call", err, m.Calls)
		}
	}
	testkit.Must(t, load(pairLines(0, 3500)))
	if len(m.Values) != 3500 || !state.Exists() {
		t.Errorf("got %d pairs and a state file: %t, want 3500 and the file", len(m.Values), state.Exists())
	}
}

func TestALoadRefusesAChangedDirectory(t *testing.T) {
	m, state, dir := transfertest.New(), loadState(t), t.TempDir()
	for _, name := range []string{"a", "b"} {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	for range 2 {
		_, err := Config{}.ImportDir(t.Context(), dir, m, state)
		testkit.Must(t, err)
	}
	testkit.Must(t, os.Remove(filepath.Join(dir, "a")))
	_, err := Config{}.ImportDir(t.Context(), dir, m, state)
	if err == nil || !strings.Contains(err.Error(), "already loaded") {
		t.Errorf("got %v, want a refusal", err)
	}
}

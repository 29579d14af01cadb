package transfer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

// goldenStates are the state files of imports of a directory and of a file.
var goldenStates = []struct {
	text  string
	state importState
}{
	{
		`{"version":1,"bucket":"files","bucket_id":"1f-2","source":"/src","file":"a/b","line":0,"offset":0,"size":3,` +
			`"modified":"2026-01-02T03:04:05.000000006Z","keys":1000,"skipped":{"count":1,"first":[{"file":"x","why":"too large"}]}}`,
		importState{Version: 1, Bucket: "files", BucketID: "1f-2", Source: "/src", File: "a/b", Size: 3, Keys: 1000,
			Modified: time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC), Skipped: Remarks{1, []Remark{{File: "x", Why: "too large"}}}},
	},
	{
		`{"version":1,"bucket":"files","bucket_id":"1f-2","source":"/f","line":7,"offset":300,"size":301,` +
			`"modified":"2026-01-02T03:04:05Z","keys":7,"skipped":{"count":0}}`,
		importState{Version: 1, Bucket: "files", BucketID: "1f-2", Source: "/f", Line: 7, Offset: 300, Size: 301, Keys: 7,
			Modified: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)},
	},
}

func TestAStateIsWrittenAndReadAsItIs(t *testing.T) {
	for _, g := range goldenStates {
		text, err := json.Marshal(&g.state)
		if err != nil || string(text) != g.text {
			t.Errorf("got\n%s, %v, want\n%s", text, err, g.text)
		}
		got, err := decodeState([]byte(g.text))
		if again, _ := json.Marshal(&got); err != nil || string(again) != g.text {
			t.Errorf("got %+v, %v, want %+v", got, err, g.state)
		}
	}
	for _, c := range []struct{ from, to string }{
		{`"version":1`, `"version":2`}, {`"line":7`, `"line":-1`}, {`"offset":300`, `"offset":302`}, {`"offset":300`, `"offset":-1`},
		{`"line":7`, `"file":"../x"`}, {`"line":7`, `"row":7`}, {`"keys":7`, `"keys":"7"`}, {`{"version"`, `"version"`},
	} {
		text := strings.Replace(goldenStates[1].text, c.from, c.to, 1)
		if got, err := decodeState([]byte(text)); err == nil {
			t.Errorf("%s: got %+v, want an error", text, got)
		}
	}
}

// FuzzDecodeState: a decoded state survives a round trip.
func FuzzDecodeState(f *testing.F) {
	for _, g := range goldenStates {
		f.Add([]byte(g.text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := decodeState(text)
		if err != nil {
			return
		}
		written, err := json.Marshal(&s)
		if err != nil {
			return // JSON has no times from the year 10000 on
		}
		again, err := decodeState(written)
		if rewritten, _ := json.Marshal(&again); err != nil || !bytes.Equal(rewritten, written) {
			t.Fatalf("got %s, %v again, want %s", rewritten, err, written)
		}
	})
}

// killedAfter fails an import after a number of calls.
func killedAfter(m *transfertest.Memory, calls int) {
	m.Before = func(call, _ int) error {
		if call > calls {
			return kv.ErrAccessDenied // which is not retried
		}
		return nil
	}
}

func TestAnImportOfADirectoryGoesOnWhereItStopped(t *testing.T) {
	dir := t.TempDir()
	source, state := filepath.Join(dir, "source"), filepath.Join(dir, "state")
	want := make(map[string]bool)
	for i := range 3*batchKeys + 500 {
		name := fmt.Sprintf("%d/%d", i%7, i)
		writeFile(t, source, name, []byte(name))
		want[name] = true
	}
	writeFile(t, source, "0/too-large", make([]byte, kv.MaxValueBytes+1))
	m := transfertest.New()
	killedAfter(m, 2)
	run := func() (*FileFigures, error) {
		return Config{Parallel: 1}.ImportDir(t.Context(), source, m, StateFile{Name: state, Bucket: "files", BucketID: "1-1"})
	}
	if _, err := run(); !errors.Is(err, kv.ErrAccessDenied) {
		t.Fatalf("got %v, want %v", err, kv.ErrAccessDenied)
	}
	m.Before, m.Calls = nil, 0
	before := len(m.Values)
	sum, err := run()
	if err != nil || sum.Files != int64(len(want)-before) || before == 0 {
		t.Fatalf("got %+v, %v, want the %d of %d files that were missing", sum, err, len(want)-before, len(want))
	}
	if sum.Skipped.Count != 1 || sum.Skipped.First[0].File != "0/too-large" {
		t.Errorf("got %+v, want what the first import skipped", sum.Skipped)
	}
	for name := range want {
		if string(m.Values[name]) != name {
			t.Errorf("%s: got %q", name, m.Values[name])
		}
	}

	if _, err := os.Stat(state); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no state file when all is imported", err)
	}

	killedAfter(m, m.Calls+1)
	if _, err := run(); !errors.Is(err, kv.ErrAccessDenied) {
		t.Fatalf("got %v, want %v", err, kv.ErrAccessDenied)
	}
	mark, err := openBookmark(StateFile{Name: state, Bucket: "files", BucketID: "1-1"}, source)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, source, mark.state.File, []byte("changed since"))
	if _, err := run(); err == nil || !strings.Contains(err.Error(), "remove the state file") {
		t.Errorf("got %v, want the file that changed named", err)
	}
}

// TestAWalkBeginsAfterAnyFile: paths are ordered by their elements.
func TestAWalkBeginsAfterAnyFile(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a/b", "a/c/d", "a.txt", "a-/x", "b/file", "-", ".hidden/f", "ab/c", "z/z/z", "z/z.z"} {
		writeFile(t, dir, name, nil)
	}
	walk := func(after string) (names []string) {
		tr := open(t, dir)
		if after != "" {
			tr.after = strings.Split(after, "/")
		}
		for f, err := range tr.walk(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, f.key)
		}
		return names
	}
	all := walk("")
	if len(all) < 10 {
		t.Fatalf("got %q", all)
	}
	for i, name := range all {
		if got := walk(name); !slices.Equal(got, all[i+1:]) {
			t.Errorf("after %s: got %q, want %q", name, got, all[i+1:])
		}
	}
}

// lines returns a file of pairs, one of them binary, with empty lines and a duplicate
// key.
func lines(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "{\"key\":\"k%d\",\"value\":\"%d\"}\r\n\n", i, i)
	}
	b.WriteString(`{"key":"binary","value_base64":"AP8="}` + "\n" + `{"key":"k0","value":"last"}`)
	return b.String()
}

// importFile imports a file into a bucket with an ID, one batch at a time.
func importFile(t *testing.T, m *transfertest.Memory, source, state, id string) (*ImportedFile, error) {
	t.Helper()
	return importFrom(t.Context(), Config{Parallel: 1}, source, m, StateFile{Name: state, Bucket: "files", BucketID: id})
}

func TestAnImportOfAFileGoesOnWhereItStopped(t *testing.T) {
	dir := t.TempDir()
	source, state := filepath.Join(dir, "source"), filepath.Join(dir, "state")
	const n = 3*batchKeys + 500
	writeFile(t, dir, "source", []byte(lines(n)))
	m := transfertest.New()
	killedAfter(m, 2)
	_, err := importFile(t, m, source, state, "1-1")
	if !errors.Is(err, kv.ErrAccessDenied) || !strings.Contains(err.Error(), "lines 4001 to 5999: ") {
		t.Fatalf("got %v, want the lines of the third batch and %v", err, kv.ErrAccessDenied)
	}
	if _, err := importFile(t, m, source, state, "1-2"); err == nil || !strings.Contains(err.Error(), "remove it to start over") {
		t.Errorf("got %v, want the other bucket of that name refused", err)
	}
	m.Before = nil
	m.Values["k0"] = []byte("set since")
	sum, err := importFile(t, m, source, state, "1-1")
	if err != nil || sum.Keys != n+2-2*batchKeys {
		t.Fatalf("got %+v, %v, want the %d lines that were missing", sum, err, n+2-2*batchKeys)
	}
	if len(m.Values) != n+1 || string(m.Values["k0"]) != "last" || string(m.Values["k3499"]) != "3499" || string(m.Values["binary"]) != "\x00\xff" {
		t.Errorf("got %d keys, k0 %q, binary %q", len(m.Values), m.Values["k0"], m.Values["binary"])
	}
	writeFile(t, dir, "state", []byte("nonsense"))
	if _, err := importFile(t, m, source, state, "1-1"); err == nil || !strings.Contains(err.Error(), "state file "+state) {
		t.Errorf("got %v, want the state file refused", err)
	}
}

func TestAStateFileWithoutADirectoryIsRefusedBeforeAnythingIsSent(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "source", []byte(lines(1)))
	m := transfertest.New()
	if _, err := importFile(t, m, filepath.Join(dir, "source"), filepath.Join(dir, "none", "state"), "1-1"); !errors.Is(err, os.ErrNotExist) || m.Calls > 0 {
		t.Errorf("got %v after %d calls, want %v after none", err, m.Calls, os.ErrNotExist)
	}
}

func TestALineThatIsNoPairEndsAnImport(t *testing.T) {
	dir := t.TempDir()
	source := filepath.Join(dir, "source")
	writeFile(t, dir, "source", []byte("{\"key\":\"a\",\"value\":\"1\"}\n\nnonsense\n"))
	m := transfertest.New()
	if _, err := importFile(t, m, source, "", "1-1"); err == nil || !strings.HasPrefix(err.Error(), source+": line 3: ") || len(m.Values) != 1 {
		t.Errorf("got %v and %q, want line 3 named and the pair before it imported", err, m.Values)
	}
}

func TestAStateFileIsNotBelowWhatIsImported(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		state string
		ok    bool
	}{
		{"state", false}, {"a/state", false}, {".", false}, {"..state", false}, {"../state", true}, {"../x/state", true},
	} {
		err := StateFile{Name: filepath.Join(dir, "source", c.state)}.Check(filepath.Join(dir, "source"))
		if c.ok != (err == nil) || err != nil && !strings.Contains(err.Error(), "which is imported") {
			t.Errorf("%s: got %v, want ok %t", c.state, err, c.ok)
		}
	}
}

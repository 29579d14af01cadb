package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

func writeFile(t *testing.T, dir, name string, content []byte) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) *tree {
	t.Helper()
	tr, err := Config{}.openTree(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.root.Close() })
	return tr
}

func TestEveryFileBecomesAKeyAndIsComparedWithIt(t *testing.T) {
	dir := t.TempDir()
	want := map[string]string{"empty": "", "deep/er/file": "content", "ü\n": "\x00\xff"}
	for i := range 2*batchKeys + 1 {
		want[fmt.Sprintf("many/%d", i)] = fmt.Sprint(i)
	}
	for name, content := range want {
		writeFile(t, dir, name, []byte(content))
	}
	if err := os.Symlink("empty", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	want["link"] = ""
	m := transfertest.New()
	sum, err := Config{Measure: true}.ImportDir(t.Context(), dir, m, StateFile{})
	if err != nil || sum.Files != int64(len(want)) || sum.Skipped.Count != 0 {
		t.Fatalf("got %+v, %v, want %d files", sum, err, len(want))
	}
	if len(m.Values) != len(want) || m.Calls < 3 {
		t.Errorf("got %d keys in %d calls, want %d in 3 at least", len(m.Values), m.Calls, len(want))
	}
	for name, content := range want {
		if got, ok := m.Values[name]; !ok || string(got) != content {
			t.Errorf("key %q: got %q, %t, want %q", name, got, ok, content)
		}
	}
	if !strings.HasPrefix(sum.String(), fmt.Sprintf("%d files, ", len(want))) {
		t.Errorf("got %q, want the figures", sum)
	}
	compared, err := Config{}.VerifyDir(t.Context(), dir, m)
	if err != nil || compared.Files != sum.Files || compared.Bytes != sum.Bytes || compared.Differing.Count != 0 {
		t.Errorf("got %+v, %v, want %d files and %d bytes, all alike", compared, err, sum.Files, sum.Bytes)
	}
	if got := open(t, dir).count(t.Context()); got != sum.Bytes {
		t.Errorf("got %d bytes counted, want %d", got, sum.Bytes)
	}
}

func TestFilesThatCannotBeValuesAreSkippedAndNamed(t *testing.T) {
	dir := t.TempDir()
	maxBytes := kv.Limits{}.WithDefaults().ValueBytes
	writeFile(t, dir, "good", []byte("good"))
	writeFile(t, dir, "just", make([]byte, maxBytes))
	writeFile(t, dir, "large", make([]byte, maxBytes+1))
	skipped := 1
	if runtime.GOOS == "linux" { // other systems reject such names
		writeFile(t, dir, "bad\xff", nil)
		skipped++
	}
	m := transfertest.New()
	sum, err := Config{}.ImportDir(t.Context(), dir, m, StateFile{})
	if err != nil || sum.Files != 2 || sum.Skipped.Count != skipped {
		t.Fatalf("got %+v, %v, want 2 files and %d skipped", sum, err, skipped)
	}
	if len(m.Values["just"]) != maxBytes || len(m.Values) != 2 {
		t.Errorf("got %d keys, want good and just", len(m.Values))
	}
	if want := fmt.Sprintf("too large: %d bytes, at most %d are allowed", maxBytes+1, maxBytes); sum.Skipped.First[skipped-1] != (Remark{File: "large", Why: want}) {
		t.Errorf("got %+v, want %q in it", sum.Skipped, want)
	}
}

// TestAFileIsReadAsItIsNow: the size at the time of the listing is only a hint.
func TestAFileIsReadAsItIsNow(t *testing.T) {
	dir := t.TempDir()
	tr := open(t, dir)
	maxBytes := tr.limits.ValueBytes
	writeFile(t, dir, "grown", bytes.Repeat([]byte("x"), 5000))
	writeFile(t, dir, "shrunk", []byte("x"))
	writeFile(t, dir, "too-large", make([]byte, maxBytes+1))
	for _, c := range []struct {
		file file
		want int
		ok   bool
	}{
		{file{key: "grown", path: "grown", size: 3}, 5000, true},
		{file{key: "shrunk", path: "shrunk", size: 3000}, 1, true},
		{file{key: "too-large", path: "too-large", size: 3}, 0, false},
		{file{key: "gone", path: "gone", size: 3}, 0, false},
	} {
		if content, ok := tr.read(c.file); ok != c.ok || len(content) != c.want {
			t.Errorf("%s: got %d bytes, %t, want %d, %t", c.file.key, len(content), ok, c.want, c.ok)
		}
	}
	if tr.skipped.Count != 2 {
		t.Errorf("got %d skipped, want 2", tr.skipped.Count)
	}
}

func TestDifferencesAreNamed(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"changed", "missing", "same"} {
		writeFile(t, dir, name, []byte(name))
	}
	m := transfertest.New()
	m.Values["same"], m.Values["changed"] = []byte("same"), []byte("chAnged")
	sum, err := Config{}.VerifyDir(t.Context(), dir, m)
	if err != nil || sum.Differing.Count != 2 || sum.Files != 3 {
		t.Fatalf("got %+v, %v, want 2 of 3 files to differ", sum, err)
	}
	if d := sum.Differing.First; d[0].File != "changed" || d[1] != (Remark{File: "missing", Why: "no such key"}) {
		t.Errorf("got %+v, want changed, and missing, which is no key", d)
	}
}

func TestRemarksAreBounded(t *testing.T) {
	var r Remarks
	for i := range 3 * maxNamed {
		r.add(fmt.Sprint(i), "why")
	}
	if len(r.First) != maxNamed || r.First[0] != (Remark{File: "0", Why: "why"}) || r.Count != 3*maxNamed {
		t.Errorf("got %+v, want the first %d", r, maxNamed)
	}
}

func TestABatchThatMaySucceedLaterIsSentAgain(t *testing.T) {
	for _, c := range []struct {
		name  string
		errs  []error // of each attempt
		calls int
		want  error
	}{
		{"at once", nil, 1, nil},
		{"after an election", []error{kv.ErrUnavailable, kv.ErrUnknown, kv.ErrBusy}, 4, nil},
		{"an error of no class", []error{errors.New("lost")}, 2, nil},
		{"never", []error{kv.ErrBusy, kv.ErrBusy, kv.ErrBusy, kv.ErrBusy, kv.ErrBusy, kv.ErrUnknown}, retryAttempts, kv.ErrUnknown},
		{"refused", []error{kv.ErrTooLarge}, 1, kv.ErrTooLarge},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls := 0
				err := Retry(t.Context(), time.Second, func(ctx context.Context) error {
					if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) != time.Second {
						t.Errorf("got a call without its own time-out")
					}
					calls++
					if calls > len(c.errs) {
						return nil
					}
					return c.errs[calls-1]
				})
				if !errors.Is(err, c.want) || calls != c.calls {
					t.Errorf("got %v after %d calls, want %v after %d", err, calls, c.want, c.calls)
				}
			})
		})
	}
}

func TestRetryingEndsWithTheProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		calls := 0
		err := Retry(ctx, time.Second, func(context.Context) error {
			calls++
			stop()
			return kv.ErrBusy
		})
		if !errors.Is(err, kv.ErrBusy) || calls != 1 {
			t.Errorf("got %v after %d calls, want %v after 1", err, calls, kv.ErrBusy)
		}
	})
}

func TestAnImportThatFailsStopsAndNamesTheFiles(t *testing.T) {
	dir := t.TempDir()
	for i := range 50 {
		writeFile(t, dir, fmt.Sprintf("large%02d", i), make([]byte, batchBytes/2))
	}
	m := transfertest.New()
	m.Before = func(int, int) error { return kv.ErrAccessDenied }
	_, err := Config{}.ImportDir(t.Context(), dir, m, StateFile{})
	if !errors.Is(err, kv.ErrAccessDenied) || !strings.Contains(err.Error(), `files "large`) {
		t.Errorf("got %v, want %v and the files", err, kv.ErrAccessDenied)
	}
	if m.Calls > 2*4 {
		t.Errorf("got %d calls, want no more after the first that failed", m.Calls)
	}
}

func TestAnImportEndsWithTheProgram(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "file", nil)
	ctx, stop := context.WithCancelCause(t.Context())
	interrupted := errors.New("interrupted")
	stop(interrupted)
	if _, err := (Config{}).ImportDir(ctx, dir, transfertest.New(), StateFile{}); !errors.Is(err, interrupted) {
		t.Errorf("got %v, want %v", err, interrupted)
	}
}

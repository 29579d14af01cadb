package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// pairsIn reads the output of an export and checks that keys are unique.
func pairsIn(t *testing.T, text string) map[string]string {
	t.Helper()
	got := make(map[string]string)
	for pair, err := range defaults.ReadPairs(strings.NewReader(text), records.Options{}) {
		if err != nil {
			t.Fatal(err)
		}
		if _, twice := got[pair.Key]; twice {
			t.Errorf("got key %q twice", pair.Key)
		}
		got[pair.Key] = string(pair.Value)
	}
	return got
}

func textOf(m *transfertest.Memory) map[string]string {
	all := make(map[string]string)
	for key, value := range m.Values {
		all[key] = string(value)
	}
	return all
}

func TestAnExportHoldsAllPairs(t *testing.T) {
	m := transfertest.New(append(transfertest.Keys(3*transfertest.PageKeys), "", "a\nb", "\r", `"quoted"`, "<&>\t", "ü")...)
	m.Values["binary"] = []byte("\xff\x00\n")
	if got := pairsIn(t, exported(t, m)); !maps.Equal(got, textOf(m)) {
		t.Errorf("got %q, want %q", got, textOf(m))
	}

	file := filepath.Join(t.TempDir(), "files.ndjson")
	sum, err := exportFile(t, m, file, false)
	if err != nil || sum.Keys != int64(len(m.Values)) || !strings.HasPrefix(sum.String(), fmt.Sprintf("%d pairs, ", len(m.Values))) {
		t.Fatalf("got %v, %v, want %d keys", sum, err, len(m.Values))
	}
	text, err := os.ReadFile(file)
	if got := pairsIn(t, string(text)); err != nil || !maps.Equal(got, textOf(m)) {
		t.Errorf("got %q, %v, want %q", got, err, textOf(m))
	}
	if _, err := os.Stat(file + ".part"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want the part to be the file now", err)
	}
	if _, err := exportFile(t, m, file, false); err == nil || !strings.Contains(err.Error(), "not overwritten") {
		t.Errorf("got %v, want the file left alone", err)
	}
}

func exportFile(t *testing.T, m *transfertest.Memory, file string, resume bool) (*PairFigures, error) {
	return Config{}.ExportFile(t.Context(), m, transfertest.HashOf, file, resume)
}

func TestAnExportGoesOnWhereItFailed(t *testing.T) {
	for failing := 1; failing <= 8; failing++ { // a listing, or a read of its values
		synctest.Test(t, func(t *testing.T) {
			m := transfertest.New(transfertest.Keys(4*transfertest.PageKeys - 1)...)
			m.Before = func(call, _ int) error {
				if call >= failing {
					return kv.ErrUnavailable
				}
				return nil
			}
			file := filepath.Join(t.TempDir(), "files.ndjson")
			_, err := exportFile(t, m, file, false)
			if _, stopped := errors.AsType[Stopped](err); !stopped || !errors.Is(err, kv.ErrUnavailable) {
				t.Fatalf("got %v, want %v, and that it can go on", err, kv.ErrUnavailable)
			}
			text, err2 := os.ReadFile(file + ".part")
			if got, want := len(pairsIn(t, string(text))), (failing-1)/2*transfertest.PageKeys; err2 != nil || got != want {
				t.Errorf("got %d pairs kept, %v, want the %d of whole pages", got, err2, want)
			}
			m.Before = nil
			if _, err := exportFile(t, m, file, true); err != nil {
				t.Fatal(err)
			}
			text, err2 = os.ReadFile(file)
			if got := pairsIn(t, string(text)); err2 != nil || !maps.Equal(got, textOf(m)) {
				t.Errorf("got %d pairs, %v, want %d", len(got), err2, len(m.Values))
			}
		})
	}
}

func TestAnExportEndsWithTheProgram(t *testing.T) {
	ctx, stop := context.WithCancelCause(t.Context())
	interrupted := errors.New("interrupted")
	m := transfertest.New(transfertest.Keys(4 * transfertest.PageKeys)...)
	m.Before = func(call, _ int) error {
		if call < 4 {
			return nil
		}
		stop(interrupted)
		return ctx.Err()
	}
	var out strings.Builder
	_, next, err := Config{}.Export(ctx, m, &out, 0)
	if !errors.Is(err, interrupted) || len(pairsIn(t, out.String())) != transfertest.PageKeys || next == 0 {
		t.Errorf("got %v, the cursor %d and\n%s\nwant a page, %v, and the cursor", err, next, &out, interrupted)
	}
}

// TestAKeyThatGoesWhileItIsExportedIsLeftOut: the listing is not a snapshot.
func TestAKeyThatGoesWhileItIsExportedIsLeftOut(t *testing.T) {
	m := transfertest.New("a", "b")
	m.Before = func(call, _ int) error {
		if call == 2 {
			delete(m.Values, "a")
		}
		return nil
	}
	if got := pairsIn(t, exported(t, m)); len(got) != 1 || got["b"] == "" {
		t.Errorf("got %q, want b alone", got)
	}
}

// TestAnOutputThatFailsIsNotTriedAgain: a retry would duplicate output.
func TestAnOutputThatFailsIsNotTriedAgain(t *testing.T) {
	m := transfertest.New(transfertest.Keys(transfertest.PageKeys)...)
	for key := range m.Values {
		m.Values[key] = make([]byte, 1<<16)
	}
	if _, _, err := (Config{}).Export(t.Context(), m, brokenPipe{}, 0); !errors.Is(err, errBrokenPipe) || m.Calls != 2 {
		t.Errorf("got %v after %d calls, want %v after 2", err, m.Calls, errBrokenPipe)
	}
}

// brokenPipe is an output without a reader.
type brokenPipe struct{}

var errBrokenPipe = errors.New("broken pipe")

func (brokenPipe) Write([]byte) (int, error) { return 0, errBrokenPipe }

// resumed writes a partial export, resumes it and returns the file.
func resumed(t *testing.T, m *transfertest.Memory, hash func(string) uint64, left string) (string, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "files.ndjson")
	writeFile(t, filepath.Dir(file), filepath.Base(file)+".part", []byte(left))
	if _, err := (Config{}).ExportFile(t.Context(), m, hash, file, true); err != nil {
		if now, reading := os.ReadFile(file + ".part"); reading != nil || string(now) != left {
			t.Errorf("got %d bytes left, %v, want the %d there were", len(now), reading, len(left))
		}
		return "", err
	}
	text, err := os.ReadFile(file)
	return string(text), err
}

// exported returns all pairs of a bucket as lines.
func exported(t *testing.T, m *transfertest.Memory) string {
	t.Helper()
	var out strings.Builder
	if _, _, err := (Config{}).Export(t.Context(), m, &out, 0); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// TestAnExportGoesOnWhereverItWasKilled: each pair is exported once, and one that was deleted
// meanwhile only if it was already written. Pairs with the last hash are written again, because
// some may be missing; a file with fewer than fewPairs is rewritten.
func TestAnExportGoesOnWhereverItWasKilled(t *testing.T) {
	whole := exported(t, transfertest.New(transfertest.Keys(2*fewPairs)...))
	lines := slices.Collect(strings.Lines(whole))
	keyOf := func(line string) string {
		for record, err := range records.Pairs(strings.NewReader(line), records.Options{}) {
			if err != nil {
				t.Fatal(err)
			}
			return record.Key
		}
		return ""
	}
	rapid.Check(t, func(rt *rapid.T) {
		m := transfertest.New(transfertest.Keys(2 * fewPairs)...)
		shift := rapid.SampledFrom([]int{0, 60}).Draw(rt, "bits that collide")
		hash := func(key string) uint64 { return transfertest.HashOf(key) >> shift << shift }
		left := whole[:rapid.IntRange(0, len(whole)).Draw(rt, "bytes")]
		for _, line := range rapid.SliceOfN(rapid.SampledFrom(lines), 0, 20).Draw(rt, "deleted") {
			delete(m.Values, keyOf(line))
		}
		kept := lines[:strings.Count(left, "\n")]
		if len(kept) < fewPairs {
			kept = nil
		} else {
			last := hash(keyOf(kept[len(kept)-1]))
			kept = slices.DeleteFunc(slices.Clone(kept), func(line string) bool { return hash(keyOf(line)) == last })
		}
		want := strings.Join(kept, "")
		for _, line := range lines[len(kept):] {
			if m.Values[keyOf(line)] != nil {
				want += line
			}
		}
		if got, err := resumed(t, m, hash, left); err != nil || got != want {
			rt.Fatalf("got %d bytes, %v, want\n%s\nof which are kept %d lines", len(got), err, want, len(kept))
		}
	})
}

// TestOnlyWhatAnExportLeftIsGoneOnWith: any other file is rejected and left unchanged.
func TestOnlyWhatAnExportLeftIsGoneOnWith(t *testing.T) {
	m := transfertest.New(transfertest.Keys(2 * fewPairs)...)
	whole := exported(t, m)
	lines := slices.Collect(strings.Lines(whole))
	again := func(key string) uint64 { return sharding.HashString(2, key) } // deleted and recreated
	for _, c := range []struct {
		name, left string
		hash       func(string) uint64
		says       string
	}{
		{"another bucket of the name", whole, again, "does not match the bucket"},
		{"gone on with from an old cursor", whole + strings.Join(lines[fewPairs:], ""), transfertest.HashOf, "does not match the bucket"},
		{"a pair twice", strings.Join(lines[:fewPairs], "") + lines[fewPairs-1], transfertest.HashOf, "does not match the bucket"},
		{"no pair", strings.Join(lines[:7], "") + "{\"key\":\"k\"}\n" + strings.Join(lines[7:], ""), transfertest.HashOf, "line 8: want either"},
		{"a hole", strings.Join(lines[:7], "") + strings.Repeat("\x00", 99) + "\n", transfertest.HashOf, `line 8: got '\x00'`},
		{"an empty line", lines[0] + "\n" + lines[1], transfertest.HashOf, "line 2 is empty"},
	} {
		if _, err := resumed(t, m, c.hash, c.left); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %s", c.name, err, c.says)
		}
	}

	// So few pairs may be in order by chance.
	if got, err := resumed(t, m, again, lines[100]); err != nil || got != whole {
		t.Errorf("got %d bytes, %v, want all %d, begun anew", len(got), err, len(whole))
	}

	file := filepath.Join(t.TempDir(), "files.ndjson")
	_, err := exportFile(t, m, file, true)
	if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "no partial export to resume") {
		t.Errorf("got %v, want an error about the missing partial export", err)
	}
	if _, err := os.Stat(file + ".part"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want no part", err)
	}
}

// TestAnExportGoesOnWithItsPrefix: another prefix is rejected, whether it is longer or shorter.
func TestAnExportGoesOnWithItsPrefix(t *testing.T) {
	m := transfertest.New(transfertest.Keys(20 * fewPairs)...)
	file := filepath.Join(t.TempDir(), "files.ndjson")
	run := func(prefix string, resume bool) error {
		_, err := Config{Prefix: prefix}.ExportFile(t.Context(), m, transfertest.HashOf, file, resume)
		return err
	}
	for _, begun := range []string{"k1", ""} {
		m.Calls = 0
		m.Before = func(call, _ int) error {
			if call > 2*2*fewPairs/transfertest.PageKeys { // a listing and a read for each page
				return kv.ErrInvalid
			}
			return nil
		}
		if err := run(begun, false); !errors.Is(err, kv.ErrInvalid) {
			t.Fatalf("got %v, want %v", err, kv.ErrInvalid)
		}
		m.Before = nil
		for _, other := range []string{"", "k", "k1", "k11"} {
			want := fmt.Sprintf("begun with --prefix %q, and this is --prefix %q", begun, other)
			if other == begun {
				continue
			}
			if err := run(other, true); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want it to say: %s", err, want)
			}
		}
		if err := run(begun, true); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		want := textOf(m)
		maps.DeleteFunc(want, func(key, _ string) bool { return !strings.HasPrefix(key, begun) })
		if got := pairsIn(t, string(text)); !maps.Equal(got, want) {
			t.Errorf("--prefix %q: got %d pairs, want %d", begun, len(got), len(want))
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		if left, err := os.ReadDir(filepath.Dir(file)); err != nil || len(left) > 0 {
			t.Errorf("got %v, %v, want nothing left beside the file", left, err)
		}
	}
}

// FuzzResumePart: a partial file is resumed after its last pairs, or rejected.
func FuzzResumePart(f *testing.F) {
	f.Add([]byte("{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value_base64\":\"AP8=\"}\n{\"key\""))
	f.Add([]byte("\n"))
	f.Add([]byte("\r\n\x00"))
	f.Fuzz(func(t *testing.T, text []byte) {
		name := filepath.Join(t.TempDir(), "part")
		writeFile(t, filepath.Dir(name), "part", text)
		file, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = file.Close() }() // it was only read from
		left, err := (&partFile{Part: &Part{File: file, final: name}}).read(transfertest.HashOf)
		if err != nil {
			return
		}
		if left.end < 0 || left.end > int64(len(text)) || left.pairs > bytes.Count(text, []byte("\n")) {
			t.Fatalf("got %+v of %q", left, text)
		}
		if kept := pairsIn(t, string(text[:left.end])); len(kept) != max(0, left.pairs-1) {
			t.Fatalf("got %d pairs kept of %+v", len(kept), left)
		}
	})
}

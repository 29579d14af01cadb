package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// defaults is the configuration for a cluster with the default limits.
var defaults = Config{Limits: kv.Limits{}.WithDefaults()}

// importFrom opens a file and imports it.
func importFrom(ctx context.Context, c Config, name string, to setter, state StateFile) (*ImportedFile, error) {
	in, err := c.OpenPairs(name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	return c.ImportFile(ctx, in, to, state)
}

func pairLines(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, "{\"key\":\"k%d\",\"value\":\"%d\"}\n", i, i)
	}
	return b.String()
}

// TestAnImportReportsRepeatedKeys, those from before it was resumed, too.
func TestAnImportReportsRepeatedKeys(t *testing.T) {
	m, state := transfertest.New(), StateFile{Name: filepath.Join(t.TempDir(), "state"), Bucket: "files", BucketID: "1-1"}
	run := func(text string) (*ImportedFile, error) {
		return importFrom(t.Context(), Config{Stdin: strings.NewReader(text)}, "-", m, state)
	}
	text := pairLines(0, batchKeys) + pairLines(7, 9)
	if _, err := run(text + "wrong\n"); err == nil {
		t.Fatal("got no error for a wrong line")
	}
	sum, err := run(text + pairLines(7, 8) + pairLines(5000, 5001))
	if err != nil {
		t.Fatal(err)
	}
	if want := `; 3 pairs replaced an earlier one with the same key: "k7", "k8"`; sum.Keys != 2 || !strings.HasSuffix(sum.String(), want) {
		t.Errorf("got %s, want 2 pairs and %s", sum, want)
	}
}

// TestAnImportGoesOnAfterALineWasMended: only the part already imported must be
// unchanged, in a file and on standard input.
func TestAnImportGoesOnAfterALineWasMended(t *testing.T) {
	const wrong = "{\"key\":\"wrong\",\"value\"}\n"
	before, after := pairLines(0, batchKeys+5), pairLines(5000, 5003)
	for _, c := range []struct{ name, mended, says string }{
		{"mended", before + pairLines(4000, 4001) + after, ""},
		{"taken out", before + after, ""},
		{"something before it changed, too", strings.Replace(before, `"value":"7"`, `"value":"8"`, 1) + after, "has changed in the part already imported (up to line 1005)"},
		{"something before it is gone", pairLines(1, batchKeys+5) + after, "has changed in the part already imported"},
		{"the beginning alone", pairLines(0, 7), "has 7 pairs, but 1005 were imported"},
	} {
		for _, piped := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, piped %t", c.name, piped), func(t *testing.T) {
				dir := t.TempDir()
				m, state := transfertest.New(), filepath.Join(dir, "state")
				run := func(text string) (*ImportedFile, error) {
					source, cfg := "-", Config{Stdin: strings.NewReader(text)}
					if !piped {
						source = filepath.Join(dir, "source")
						writeFile(t, dir, "source", []byte(text))
					}
					return importFrom(t.Context(), cfg, source, m, StateFile{Name: state, Bucket: "files", BucketID: "1-1"})
				}
				_, err := run(before + wrong + after)
				if _, stopped := errors.AsType[Stopped](err); !stopped || !strings.Contains(err.Error(), ": line 1006: ") || len(m.Values) != batchKeys+5 {
					t.Fatalf("got %v and %d keys, want all before line 1006, and that it can go on", err, len(m.Values))
				}
				m.Calls = 0
				sum, err := run(c.mended)
				if c.says != "" {
					if _, stopped := errors.AsType[Stopped](err); stopped || err == nil || !strings.Contains(err.Error(), c.says) || m.Calls > 0 {
						t.Errorf("got %v after %d calls, want %q after none", err, m.Calls, c.says)
					}
					return
				}
				if err != nil || sum.Earlier != batchKeys+5 || sum.Keys > 4 || m.Calls != 1 || string(m.Values["k5002"]) != "5002" {
					t.Errorf("got %+v, %v after %d calls, want what was missing", sum, err, m.Calls)
				}
				if _, err := os.Stat(state); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("got %v, want no state file when all is imported", err)
				}
			})
		}
	}
}

// TestAnImportDoesNotGoOnWithOtherColumns: other columns give pairs that differ from the imported
// ones.
func TestAnImportDoesNotGoOnWithOtherColumns(t *testing.T) {
	var table strings.Builder
	table.WriteString("id;name;city\n")
	for i := range batchKeys + 5 {
		fmt.Fprintf(&table, "%d;n%d;c%d\n", i, i, i)
	}
	dir := t.TempDir()
	source, state := filepath.Join(dir, "source"), StateFile{Name: filepath.Join(dir, "state"), Bucket: "files", BucketID: "1-1"}
	m := transfertest.New()
	run := func(end string, o records.Options) error {
		writeFile(t, dir, "source", []byte(table.String()+end))
		_, err := importFrom(t.Context(), Config{Input: o}, source, m, state)
		return err
	}
	begun := records.Options{KeyColumn: "id", ValueColumn: "name"}
	if _, stopped := errors.AsType[Stopped](run("wrong\n", begun)); !stopped {
		t.Fatal("want an import that can go on")
	}
	for _, other := range []records.Options{{KeyColumn: "id"}, {KeyColumn: "id", ValueColumn: "city"}, {KeyColumn: "name", ValueColumn: "name"}} {
		if err := run("", other); err == nil || !strings.Contains(err.Error(), "has changed in the part already imported") {
			t.Errorf("%+v: got %v, want the other columns noticed", other, err)
		}
	}
	if err := run("last;x;y\n", begun); err != nil || string(m.Values["last"]) != "x" || string(m.Values["7"]) != "n7" {
		t.Errorf("got %v and %q, want the rest imported", err, m.Values["last"])
	}
}

func TestTheFirstPairIsReadAgain(t *testing.T) {
	text := pairLines(0, 3) + "nonsense"
	in, err := defaults.CheckFirst(iotest.OneByteReader(strings.NewReader(text)), records.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if all, err := io.ReadAll(in); err != nil || string(all) != text {
		t.Errorf("got %q, %v, want all of it", all, err)
	}
	for text, says := range map[string]string{"": "", "nonsense": "line 1: ", pairLines(0, 1)[:9]: "line 1: ", `{"key":"` + strings.Repeat("k", 5<<10) + `","value":""}`: "line 1: "} {
		if _, err := defaults.CheckFirst(strings.NewReader(text), records.Options{}); (err == nil) != (says == "") || err != nil && !strings.HasPrefix(err.Error(), says) {
			t.Errorf("%.20q: got %v, want %q", text, err, says)
		}
	}
}

// TestAStateOfTheFirstVersionGoesOn: it has the file's size and modification time.
func TestAStateOfTheFirstVersionGoesOn(t *testing.T) {
	dir := t.TempDir()
	source, state := filepath.Join(dir, "source"), filepath.Join(dir, "state")
	text := pairLines(0, 10)
	writeFile(t, dir, "source", []byte(text))
	info, err := os.Stat(source)
	if err != nil {
		t.Fatal(err)
	}
	old := fmt.Sprintf(`{"version":1,"bucket":"files","bucket_id":"1-1","source":%q,"line":4,"offset":%d,"size":%d,"modified":%q,"keys":4,"skipped":{"count":0}}`,
		source, len(pairLines(0, 4)), len(text), info.ModTime().Format("2006-01-02T15:04:05.999999999Z07:00"))
	writeFile(t, dir, "state", []byte(old))
	m := transfertest.New()
	chosen := Config{Input: records.Options{KeyColumn: "value"}} // an option unknown to version 1
	if _, err := importFrom(t.Context(), chosen, source, m, StateFile{Name: state, Bucket: "files", BucketID: "1-1"}); err == nil || m.Calls > 0 {
		t.Errorf("got %v after %d calls, want other columns refused", err, m.Calls)
	}
	sum, err := importFile(t, m, source, state, "1-1")
	if err != nil || sum.Keys != 6 || len(m.Values) != 6 || m.Values["k3"] != nil {
		t.Errorf("got %+v, %v and %d keys, want the last 6", sum, err, len(m.Values))
	}
	writeFile(t, dir, "state", []byte(strings.Replace(old, `"size":`, `"size":1`, 1)))
	if _, err := importFile(t, m, source, state, "1-1"); err == nil || !strings.Contains(err.Error(), "remove the state file") {
		t.Errorf("got %v, want another size refused", err)
	}
}

// TestErrorsNameTheLine: whether the client or the cluster rejects the pair; all pairs
// before it are stored.
func TestErrorsNameTheLine(t *testing.T) {
	dir := t.TempDir()
	long := strings.Repeat("x", 5000)
	writeFile(t, dir, "source", []byte(pairLines(0, 2)+"\n{\"key\":\""+long+"\",\"value\":\"\"}\n"+pairLines(2, 4)))
	m, source := transfertest.New(), filepath.Join(dir, "source")
	_, err := importFrom(t.Context(), defaults, source, m, StateFile{})
	want := source + ": line 4: too large: a key of 5000 bytes, at most 4096 are allowed by the setting max_key_bytes; to leave it out, use --accept skipped"
	if err == nil || err.Error() != want || len(m.Values) != 2 {
		t.Errorf("got %v and %d keys, want %s and 2", err, len(m.Values), want)
	}

	skipping := defaults
	skipping.Input.Accept = []records.Sign{records.Skipped}
	if _, err := importFrom(t.Context(), skipping, source, m, StateFile{}); err != nil || len(m.Values) != 4 {
		t.Errorf("with that flag: got %v and %d keys, want 4", err, len(m.Values))
	}

	writeFile(t, dir, "source", []byte(pairLines(0, 900)))
	m = transfertest.New()
	_, err = importFrom(t.Context(), Config{}, source, strict{m}, StateFile{})
	if !errors.Is(err, kv.ErrTooLarge) || !strings.Contains(err.Error(), "line 701: ") || len(m.Values) != 700 {
		t.Errorf("got %v and %d keys, want line 701 named and the 700 before it", err, len(m.Values))
	}
}

// strict is a cluster that rejects the key k700.
type strict struct{ *transfertest.Memory }

func (s strict) SetMany(ctx context.Context, pairs []kv.Pair) error {
	for _, pair := range pairs {
		if pair.Key == "k700" {
			return fmt.Errorf("%w: pair 0 of 1", kv.ErrTooLarge)
		}
	}
	return s.Memory.SetMany(ctx, pairs)
}

// TestAPipeThatEndsWithTheProgramIsNotWhole: Ctrl-C also stops the program that writes to the pipe.
func TestAPipeThatEndsWithTheProgramIsNotWhole(t *testing.T) {
	ctx, stop := context.WithCancelCause(t.Context())
	interrupted := errors.New("interrupted")
	m := transfertest.New()
	in := io.MultiReader(strings.NewReader(pairLines(0, 2)), readerFunc(func([]byte) (int, error) {
		stop(interrupted)
		return 0, io.EOF
	}))
	if _, err := importFrom(ctx, Config{Stdin: in}, "-", m, StateFile{}); !errors.Is(err, interrupted) {
		t.Errorf("got %v, want %v", err, interrupted)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

func TestAFileOfPairsIsComparedByTheLastOfEachKey(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "source", []byte(pairLines(0, 3)+`{"key":"k0","value":"last"}`+"\n"))
	for _, c := range []struct {
		name, k0, k1 string
		want         string
	}{
		{"alike", "last", "1", ""},
		{"the value of another line", "0", "1", `k0: line 4: the file has 4 bytes`},
		{"another value", "last", "2", `k1: line 2: the file has 1 byte`},
		{"no value", "last", "", `k1: line 2: no such key`},
	} {
		m := transfertest.New()
		m.Values["k0"], m.Values["k2"] = []byte(c.k0), []byte("2")
		if c.k1 != "" {
			m.Values["k1"] = []byte(c.k1)
		}
		sum, err := Config{}.VerifyFile(t.Context(), filepath.Join(dir, "source"), m)
		if err != nil || sum.Keys != 4 {
			t.Fatalf("%s: got %+v, %v, want 4 keys compared", c.name, sum, err)
		}
		got := ""
		for _, r := range sum.Differing.First {
			got += r.Key + ": " + r.Why
		}
		if (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

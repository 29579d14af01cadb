package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/records/parquet"
	"github.com/manykv/manykv/kv"
)

// samples has the files that real dataframe libraries have written.
const samples = "../../../internal/records/parquet/testdata"

// writeParts writes files with the content of a sample if that ends with .parquet, as Parquet with one pair if it is
// like key=value, and as it is otherwise.
func writeParts(t *testing.T, dir string, files map[string]string) {
	for name, content := range files {
		b := bytes.NewBufferString(content)
		var err error
		if key, value, ok := strings.Cut(content, "="); ok {
			b.Reset()
			w := parquet.NewWriter(b)
			err = errors.Join(w.Write(key, &kv.Item{Value: []byte(value)}, time.Time{}), w.Close())
		} else if strings.HasSuffix(content, ".parquet") {
			var sample []byte
			sample, err = os.ReadFile(filepath.Join(samples, content))
			b = bytes.NewBuffer(sample)
		}
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, dir, name, b.Bytes())
	}
}

// readTable returns the pairs of a directory, and its warnings followed by its error.
func readTable(dir, key string, accept ...records.Sign) (pairs, says []string) {
	c := Config{Input: records.Options{KeyColumn: key, Accept: accept, Warn: func(text string) { says = append(says, text) }}}
	in, err := c.OpenPairs(dir)
	if err == nil {
		defer in.Close()
		var r records.Record
		for r, err = range in.pairs(Config{}.Limits) {
			if err == nil {
				pairs = append(pairs, r.Key+"="+string(r.Value))
			}
		}
	}
	if err != nil {
		says = append(says, err.Error())
	}
	return pairs, says
}

func TestPartitionsBecomeColumns(t *testing.T) {
	want := []string{`1={"year":2025,"city":"a/b c+é=%"}`, `3={"year":2026,"city":"007"}`, `2={"year":2026,"city":null}`}
	for _, writer := range []string{"pyarrow", "duckdb", "polars"} {
		if got, says := readTable(filepath.Join(samples, "parts-"+writer), "id"); !slices.Equal(got, want) || says != nil {
			t.Errorf("%s: got %q, %q, want %q", writer, got, says, want)
		}
	}
}

func TestADirectoryIsOneTable(t *testing.T) {
	type files = map[string]string
	for _, c := range []struct {
		name      string
		files     files
		key, want string
		says      []string
	}{
		{"order", files{"data_10.parquet": "a=10", "data_2.parquet": "a=2", "000000_0": "a=0"}, "", "a=0 a=2 a=10", nil},
		{"markers", files{"p": "a=1", "_SUCCESS": "", "_metadata": "b=1", ".p.crc": "x", "q.tmp": "b=1", "q._COPYING_": "x", "d_$folder$": "", "_old/p": "b=1"}, "", "a=1", nil},
		{"no key", files{"a": "index-range.parquet", "b": "index-default.parquet"}, "id", `10={"v":"a"} 5={"v":"b"}`, []string{`b: no column "id"`}},
		{"truncated", files{"a": "a=1", "b.parquet": "PAR1"}, "", "", []string{"b.parquet: the file does not end with PAR1"}},
		{"stray file", files{"a": "a=1", "b.csv": "x"}, "", "", []string{"b.csv is not a readable Parquet file"}},
		{"Delta Lake", files{"a": "a=1", "_delta_log/0.json": "{}"}, "", "", []string{"may hold deleted rows"}},
		{"no parts", files{"a.csv": "x"}, "", "", []string{ErrNoTable.Error()}},
	} {
		dir := t.TempDir()
		writeParts(t, dir, c.files)
		if got, says := readTable(dir, c.key, records.MixedSchemas, records.RepeatedKeys); strings.Join(got, " ") != c.want || !slices.EqualFunc(says, c.says, strings.Contains) {
			t.Errorf("%s: got %q, %q, want %s, %q", c.name, got, says, c.want, c.says)
		}
	}
}

func TestNoPartIsOmittedSilently(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	writeParts(t, dir, map[string]string{"a": "a=1", "b": "b=1"})
	in, err := Config{}.OpenPairs(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	writeParts(t, dir, map[string]string{"b": "b=longer"})
	if _, err := (Config{}).ImportFile(t.Context(), in, transfertest.New(), StateFile{}); !strings.Contains(fmt.Sprint(err), "b: the file has changed") {
		t.Errorf("got %v, want an error about the replaced part", err)
	}
	if err := os.Symlink(outside, filepath.Join(dir, "c")); err != nil {
		t.Fatal(err)
	}
	if _, says := readTable(dir, ""); !strings.Contains(fmt.Sprint(says), "--follow") {
		t.Errorf("got %q, want an error about the link", says)
	}
}

func TestATableResumesUnlessImportedRowsChanged(t *testing.T) {
	const changed = "has changed in its first 2 rows"
	for _, c := range []struct {
		name  string
		files map[string]string
		says  string
	}{
		{"later parts", map[string]string{"5": "e=5"}, ""},
		{"an earlier part", map[string]string{"0": "z=0"}, changed},
		{"a replaced part", map[string]string{"1": "a=9"}, changed},
	} {
		dir, m, notes := t.TempDir(), transfertest.New(), ""
		state := StateFile{Name: filepath.Join(t.TempDir(), "state"), Bucket: "files", BucketID: "1-1"}
		cfg := Config{Note: func(text string) { notes += text }}
		writeParts(t, dir, map[string]string{"1": "a=1", "2": "b=2", "3": strings.Repeat("k", 1<<17) + "=3"})
		if _, err := importFrom(t.Context(), cfg, dir, m, state); !strings.Contains(fmt.Sprint(err), "row 1 of 3: ") || len(m.Values) != 2 {
			t.Fatalf("got %.200v and %d keys, want 2 keys and an error about the long one", err, len(m.Values))
		}
		if _, err := cfg.ImportDir(t.Context(), dir, m, state); !strings.Contains(fmt.Sprint(err), "not of plain files") {
			t.Errorf("got %v, want no import of plain files with that state", err)
		}
		c.files["3"] = "c=3"
		writeParts(t, dir, c.files)
		sum, err := importFrom(t.Context(), cfg, dir, m, state)
		if c.says != "" {
			if !strings.Contains(fmt.Sprint(err), c.says) || len(m.Values) != 2 {
				t.Errorf("%s: got %v and %d keys, want %q and no new key", c.name, err, len(m.Values), c.says)
			}
		} else if err != nil || sum.Earlier != 2 || sum.Keys != 2 || len(m.Values) != 4 || !strings.Contains(notes, "after row 1 of 2") {
			t.Errorf("%s: got %+v, %v, %q, want the 2 missing keys", c.name, sum, err, notes)
		}
	}
}

func TestATableIsNotTakenForPlainFiles(t *testing.T) {
	for content, isTable := range map[string]bool{"a=1": true, "text": false} {
		dir, m := t.TempDir(), transfertest.New()
		writeParts(t, dir, map[string]string{"part": content, "_SUCCESS": "", ".part.crc": "x"})
		_, err := Config{}.ImportDir(t.Context(), dir, m, StateFile{})
		if isTable {
			if !strings.Contains(fmt.Sprint(err), "--key-column") || len(m.Values) > 0 {
				t.Errorf("got %v and %d keys, want a refusal", err, len(m.Values))
			}
			_, err = Config{Input: records.Options{Accept: []records.Sign{records.ParquetFiles}}}.ImportDir(t.Context(), dir, m, StateFile{})
		}
		if err != nil || len(m.Values) != 3 {
			t.Errorf("%s: got %v and %d keys, want 3", content, err, len(m.Values))
		}
	}
}

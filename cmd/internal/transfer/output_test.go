package transfer

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

func exportAs(t *testing.T, from *transfertest.Memory, name, format string) error {
	output, err := OutputFor(name, format)
	if err != nil {
		t.Fatal(err)
	}
	_, err = Config{Output: output}.ExportFile(t.Context(), from, transfertest.HashOf, name, false)
	return err
}

func TestAnExportHasTheFormatOfItsNameAndImportsAgain(t *testing.T) {
	full := withHashes()
	for key, value := range map[string]string{"": "", "=A1": "@b", " \x00\ue0ff": "\xf8\x00", "key": "value", "lines": "a\r\n\"b\"\t,;"} {
		full.Values[key], full.Types[key] = []byte(value), kv.TypeString
	}
	full.TTL["binary"], full.TTL["key"] = time.Hour, time.Hour
	for _, c := range []struct{ name, format, begins string }{
		{"a", "", "{"}, {"a.json", "", "{"}, {"a.CSV", "", "key,value,"}, {"a.tsv", "", "key\tvalue\t"}, {"a.parquet", "", "PAR1"},
		{"a.gz", "", "\x1f\x8b"}, {"a.csv.gz", "", "\x1f\x8b"}, {"a.csv.zst", "", "\x28\xb5"}, {"a.xlsx", "csv", "key,value,"},
		{"a.csv", "ndjson", "{"}, {"a.parquet", "ndjson", "{"}, // as older releases wrote them
	} {
		for _, from := range []*transfertest.Memory{full, transfertest.New()} {
			name, to := filepath.Join(t.TempDir(), c.name), transfertest.New()
			if err := exportAs(t, from, name, c.format); err != nil {
				t.Fatal(err)
			}
			if b, err := os.ReadFile(name); err != nil || !bytes.HasPrefix(b, []byte(c.begins)) && (from == full || c.begins != "{") {
				t.Errorf("%+v: got %.20q, %v", c, b, err)
			}
			if _, err := importFrom(t.Context(), Config{}, name, to, StateFile{}); err != nil {
				t.Errorf("%+v: %v", c, err)
			}
			if !maps.EqualFunc(to.Values, from.Values, bytes.Equal) {
				t.Errorf("%+v: got %q, want %q", c, to.Values, from.Values)
			}
			for key := range from.Values {
				if ttl := from.TTL[key]; to.Types[key] != from.Types[key] || (ttl == 0) != (to.TTL[key] == 0) || ttl != 0 && !about(to.TTL[key], ttl) {
					t.Errorf("%+v, key %q: got a %v for %v, want a %v for %v", c, key, to.Types[key], to.TTL[key], from.Types[key], ttl)
				}
			}
		}
	}
}

func TestAFailedExportThatCannotResumeLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	from := withHashes()
	from.Before = func(int, int) error { return kv.ErrNoSuchStore }
	err := exportAs(t, from, filepath.Join(dir, "a.parquet"), "")
	if left, _ := os.ReadDir(dir); err == nil || len(left) > 0 {
		t.Errorf("got %v and the files %v, want an error and no files", err, left)
	}
}

func TestParquetIsReadFromRedirectedInput(t *testing.T) {
	from := transfertest.New("a", "b")
	to := transfertest.New()
	name := filepath.Join(t.TempDir(), "a.parquet")
	if err := exportAs(t, from, name, ""); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	stdin := wait.Interruptible(t.Context(), file)
	defer func() { _ = stdin.Close() }()
	in, err := defaults.CheckFirst(stdin, records.Options{})
	if err == nil {
		_, err = (Config{}).SetAll(t.Context(), to, defaults.ReadPairs(in, records.Options{}))
	}
	if err != nil || !maps.EqualFunc(to.Values, from.Values, bytes.Equal) {
		t.Errorf("got %q, %v, want %q", to.Values, err, from.Values)
	}
}

func TestErrorsInParquetNameTheRow(t *testing.T) {
	from, name := transfertest.New(), filepath.Join(t.TempDir(), "a.parquet")
	from.Values["large"] = make([]byte, kv.Limits{}.WithDefaults().ValueBytes+1)
	if err := exportAs(t, from, name, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := importFrom(t.Context(), Config{}, name, transfertest.New(), StateFile{}); err == nil || !strings.HasPrefix(err.Error(), name+": row 1: too large") {
		t.Errorf("got %v, want that row 1 is too large", err)
	}
}

package records

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"strings"
	"testing"
)

func tarOf(t *testing.T, format tar.Format) string {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := w.WriteHeader(&tar.Header{Name: "a=1", Format: format}); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestOtherFilesAreNamedBeforeAnyPair(t *testing.T) {
	for text, says := range map[string]string{
		"REDIS0010\xfa\x09redis-ver":           "a Redis snapshot (RDB); load it into redis-server, then import from that server with --from",
		"VALKEY080\xfa\x0avalkey-ver":          "a Redis snapshot",
		"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n":    "a Redis append-only file",
		"SQLite format 3\x00\x10\x00":          "a SQLite database; save a table with sqlite3",
		tarOf(t, tar.FormatGNU):                "a tar archive; unpack it",
		tarOf(t, tar.FormatPAX):                "a tar archive; unpack it",
		"7z\xbc\xaf\x27\x1c\x00\x04":           "a 7z archive",
		"BZh11AY&SY\xc1":                       "bzip2",
		"PAR1\x15\x04":                         "Parquet, which has its index at the end",
		"\x89PNG\r\n\x1a\n\x00\x00":            "binary data in an unknown format",
		"title = \"a\"\n\n[database]\nx = 1\n": `line 3: got "[database]", which looks like a section of an INI file or a TOML table`,
		"[[servers]]\nx = 1\n":                 `line 1: got "[[servers]]", which looks like a section`,
		"; settings\n[main]\nx=1\n":            `line 2: got "[main]", which looks like a section`,
	} {
		for _, file := range []string{text, gzipped(t, text)} {
			if got, err := readAll(file, ""); len(got) > 0 || err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "iconv") {
				t.Errorf("%.30q: got %q, %v, want only an error that says %q", text, got, err, says)
			}
		}
	}
}

func gzipped(t *testing.T, text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write([]byte(text)); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	return b.String()
}

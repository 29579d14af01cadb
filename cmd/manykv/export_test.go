package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

func TestExportsAndCopiesLoseNothingSilently(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1))).says("The cluster is ready.")
	s.must("", "bucket", "create", "sessions", "--ordered", "--hash-tags")
	s.must("", "set", "sessions", "ann", "token", "--ttl", "1h")
	expires := func(bucket string) {
		t.Helper()
		if got := s.must("", "get", bucket, "ann", "--with-ttl"); !strings.Contains(got, `"ttl":3`) {
			t.Errorf("%s: got %s, want a pair that lasts almost an hour", bucket, got)
		}
	}
	for _, name := range []string{"a.ndjson", "a.csv", "a.tsv.gz", "a.parquet"} {
		s.must("", "export", "sessions", name)
		s.must("", "import", name, name, "--create")
		expires(name)
	}

	s.run("", "export", "sessions", "dir/").mustSay(t, exitcode.Failed, `"ann": it expires`, "--no-expiry")
	s.must("", "export", "sessions", "dir/", "--no-expiry")
	if got, err := os.ReadFile(filepath.Join(s.dir, "dir", "ann")); string(got) != "token" {
		t.Errorf("got %q, %v, want the value", got, err)
	}
	s.run("", "export", "sessions", "b.csv", "--no-expiry").mustFail(t, exitcode.Misused, "--no-expiry is for a directory")

	s.must("", "copy", "sessions", "copied", "--create")
	expires("copied")
	s.expect(0, "ann\n", "keys", "copied", "--from", "a")
	s.must("", "bucket", "create", "copied", "--hash-tags", "--if-missing") // fails if it has none
}

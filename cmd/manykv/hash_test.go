package main

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestHashesAreShownAndRestored follows a hash through the commands.
func TestHashesAreShownAndRestored(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1))).says("The cluster is ready.")
	const hash, encoded = `{"key":"h","type":"hash","fields":{"name":"Ada"}`, "*2\r\n$4\r\nname\r\n$3\r\nAda\r\n"
	s.must(hash+"}", "import", "a", "-", "--create", "--ttl", "1h")
	s.must(encoded, "set", "a", "s", "-")
	if got := s.run("", "get", "a", "h"); got.stdout != encoded || !strings.Contains(got.stderr, "the value is a hash") {
		t.Errorf("got %q and %q, want %q and a hint", got.stdout, got.stderr, encoded)
	}
	file := filepath.Join(t.TempDir(), "a.backup")
	s.must("", "backup", file)
	s.must("", "restore", file, "--bucket", "a", "--as", "restored")
	s.must(s.must("", "get-many", "a", "h", "s", "--with-ttl"), "set-many", "piped", "--create")
	for _, bucket := range []string{"a", "restored", "piped"} {
		if got := s.must("", "get-many", bucket, "h", "s", "--with-ttl"); !strings.HasPrefix(got, hash+`,"ttl":`) || !strings.Contains(got, `{"key":"s","value":"*2`) {
			t.Errorf("bucket %s has %s, want a hash that expires, and a string", bucket, got)
		}
	}
}

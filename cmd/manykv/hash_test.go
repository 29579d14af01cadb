package main

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// TestHashesAreShownAndRestored follows a hash through the commands, and into a cluster that cannot store it.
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

	older, node := &site{t: t, dir: t.TempDir()}, fmt.Sprint(loopback, ":", takePorts(t, 1))
	older.must("", "cert", "ca", "--dir", ".", "--cluster", "older")
	older.must("", "cert", "node", "n1", "--dir", ".")
	older.must("", "cert", "client", "app", "--dir", ".", "--addr", node)
	older.background("server", "--data-dir", "data", "--listen", node, "--bootstrap-expect", "1", "--cluster-version", "7",
		"--ca-file", "ca.crt", "--cert-file", "n1.crt", "--key-file", "n1.key", "--gossip-key-file", "gossip.key").says("node started")
	older.must("", "status", "--config", clientFile, "--wait", testkit.Limit.String())
	older.run("", "restore", file, "--config", clientFile).mustFail(t, exitcode.Failed, "the backup has hashes, which need format version 8")
	older.run(hash+"}", "import", "a", "-", "--create", "--replace", "--config", clientFile).mustFail(t, exitcode.Failed, "format version 19")
	if got := older.must("", "bucket", "list", "--config", clientFile); got != "" {
		t.Errorf("got the buckets %q, want none", got)
	}
	older.run(hash+"}", "import", "a", "-", "--create", "--config", clientFile).mustFail(t, exitcode.Failed, "needs format version 8")
}

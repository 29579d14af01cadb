package main

import (
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// openToOthers returns the entries of a directory that its owner's group or everyone may use.
func openToOthers(t *testing.T, dir string) (open []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode()&0o077 != 0 { // an unfinished file may be gone
			open = append(open, e.Name())
		}
	}
	return open
}

// TestAPackagedNodeExposesNothing runs a node with the example's address for metrics, in a directory that exists already.
func TestAPackagedNodeExposesNothing(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	port := takePorts(t, 2)
	node, metrics := fmt.Sprintf("%s:%d", loopback, port), fmt.Sprintf("%s:%d", loopback, port+1)
	s.must("", "cert", "ca", "--dir", ".", "--cluster", "test")
	s.must("", "cert", "node", "n1", "--dir", ".")
	s.must("", "cert", "client", "app", "--dir", ".", "--addr", node)
	data := filepath.Join(s.dir, "volume", "data")
	testkit.Must(t, os.MkdirAll(data, 0o755))
	start := func(when string) *process {
		p := s.background("server", "--data-dir", data, "--listen", node, "--bootstrap-expect", "1", "--http", metrics,
			"--ca-file", "ca.crt", "--cert-file", "n1.crt", "--key-file", "n1.key", "--gossip-key-file", "gossip.key")
		p.says("node started")
		s.must("", "status", "--config", clientFile, "--wait", testkit.Limit.String())
		s.must("", "set", "cards", "ann", "4111", "--create", "--config", clientFile)
		if open := append(openToOthers(t, filepath.Dir(data)), openToOthers(t, data)...); open != nil {
			t.Errorf("%s, other users may use %q", when, open)
		}
		return p
	}
	first := start("after the first start")
	shows(t, http.DefaultClient, "http://"+metrics+"/metrics", "manykv_node_info")
	for _, path := range []string{"/", "/v1/buckets", "/v1/buckets/cards/keys/ann", "/v1/openapi.json", "/debug/pprof/"} {
		if status, text := fetch(t, "http://"+metrics+path); status != http.StatusNotFound || strings.Contains(text, "cards") {
			t.Errorf("GET %s: got %d %.80q, want 404", path, status, text)
		}
	}
	first.ends(syscall.SIGTERM)

	testkit.Must(t, filepath.WalkDir(data, func(path string, _ fs.DirEntry, _ error) error { return os.Chmod(path, 0o777) }))
	start("after a copy that has lost the modes")
}

package main

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestANodeWithoutItsDiskFormsNoSecondCluster(t *testing.T) {
	t.Parallel()
	h := newHandmade(t, 1)
	writeFile(t, h.dir, "n1.toml", []byte("bootstrap_expect = 1\nshards = 1\n"))
	first := h.serve(0, "n1", "--config=n1.toml")
	h.must("", "status", "--config", filepath.Join(h.dir, certsDir, clientFile), "--wait", testkit.Limit.String())
	first.ends(syscall.SIGTERM)

	second := h.serve(0, "n1", "--config=n1.toml", "--data-dir=unmounted")
	h.awaitFailure("status --timeout=1s", "has been a member of a cluster", "delete n1.toml.founded")
	testkit.Must(t, os.Remove(filepath.Join(h.dir, "n1.toml.founded")))
	second.says("cluster founded")
}

func TestPodsFormNoClusterWhileOneIsMissing(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	s := newStatefulSet(t, 4)
	s.api.Scale("shop-kv", 4)
	for i := range 3 {
		s.start(i)
	}
	h := &handmade{site: &site{t: t, dir: s.dir}}
	h.awaitFailure("status --timeout=1s --config=client.toml --addr="+s.addr(0), "waiting for node shop-kv-3")
	s.start(3)
	h.must("", "set", "b", "k", "v", "--create", "--config", filepath.Join(s.dir, clientFile), "--timeout", testkit.Limit.String())
}

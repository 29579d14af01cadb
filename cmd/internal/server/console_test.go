package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/client/status"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestTheConsoleSaysHowToStartANode(t *testing.T) {
	dir := t.TempDir()
	n2 := filepath.Join(dir, "n2.toml")
	testkit.Must(t, os.WriteFile(n2, nil, 0o600))
	for _, c := range []struct {
		cfg  Config
		node sharding.NodeID
		want string
	}{
		{Config{file: filepath.Join(dir, "n1.toml")}, "n2", "Start it again with 'manykv server --config " + n2 + "'."},
		{Config{file: filepath.Join(dir, "n1.toml")}, "n3", status.StartAdvice},
		{Config{file: filepath.Join(dir, "manykv.toml")}, "n2", status.StartAdvice},
		{Config{StatefulSet: "kv"}, "kv-2", "Kubernetes starts it again: 'kubectl describe pod kv-2' shows what it waits for."},
	} {
		if got := c.cfg.howToStart("n1", c.node); got != c.want {
			t.Errorf("%s, seen from %q: got %q, want %q", c.node, c.cfg.file, got, c.want)
		}
	}
}

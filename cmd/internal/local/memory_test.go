package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/freeport"
)

func TestNodesShareTheMemory(t *testing.T) {
	dir := t.TempDir()
	port, err := freeport.Row(2)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		total       int64 // 0: no flag
		want, fails string
	}{
		{total: 300 << 20, fails: "at least 512MiB"},
		{total: 2e9, want: "memory = 1000000000\n"},
		{want: "memory = 1000000000\n"},
		{total: 4e9, want: "memory = 2000000000\n"},
		{total: 300 << 20, fails: "at least 512MiB"},
	} {
		c, err := Open(dir, &Options{Nodes: 2, Port: port, Memory: step.total}, func(option string) bool { return option == "memory" && step.total != 0 })
		if step.fails != "" {
			if err == nil || !strings.Contains(err.Error(), step.fails) {
				t.Fatalf("--memory %d: got %v, want %q", step.total, err, step.fails)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if text, err := os.ReadFile(filepath.Join(dir, "n2.toml")); err != nil || !strings.Contains(string(text), step.want) {
			t.Errorf("--memory %d: got %q and %v, want %q", step.total, text, err, step.want)
		}
	}
}

package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/freeport"
)

func TestFilesWithCRKeepTheirSettingsWhenOneChanges(t *testing.T) {
	dir := t.TempDir()
	port, err := freeport.Row(1)
	if err != nil {
		t.Fatal(err)
	}
	open := func(memory int64) string {
		c, err := Open(dir, &Options{Nodes: 1, Port: port, Memory: memory}, func(option string) bool { return option == "memory" })
		if err == nil {
			err = c.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(filepath.Join(dir, "n1.toml"))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	want := strings.Replace(open(1e9), "memory = 1000000000", "memory = 2000000000", 1)
	for _, name := range []string{"n1.toml", ClientFile, PlanFile} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), []byte("\ufeff"+strings.ReplaceAll(string(text), "\n", "\r")), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := open(2e9); got != want {
		t.Errorf("got\n%q\nwant\n%q", got, want)
	}
}

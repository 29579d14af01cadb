package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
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

func TestTheAPIFollowsTheHTTPFlag(t *testing.T) {
	const first, next, own = "127.0.0.1:9400", "127.0.0.1:9500", "127.0.0.1:8400"
	for _, c := range []struct {
		name, settings string
		flag           int
		want           string
	}{
		{"no setting", "http = '" + first + "'", 9400, first},
		{"no setting, and another port", "http = '" + first + "'", 9500, next},
		{"another port", "http = '" + first + "'\napi = '" + first + "'", 9500, next},
		{"no port", "http = '" + first + "'\napi = '" + first + "'", 0, ""},
		{"the user's API", "http = '" + first + "'\napi = '" + own + "'", 9500, own},
		{"the user's metrics", "http = ':9400'", 9400, ""},
		{"turned off by the user", "http = '" + first + "'\napi = ''", 9400, ""},
	} {
		dir := t.TempDir()
		writeFile(t, dir, "n1.toml", c.settings)
		writeFile(t, dir, ClientFile, "addrs = []")
		pl := &plan{Nodes: 1, Ports: []int{7400}, HTTP: 9400}
		testkit.Must(t, pl.move(dir, &Options{HTTP: c.flag}, func(option string) bool { return option == "http" }, reserve(t)))
		text, err := os.ReadFile(filepath.Join(dir, "n1.toml"))
		testkit.Must(t, err)
		var got server.Config
		testkit.Must(t, toml.Unmarshal(text, &got))
		if got.API != c.want {
			t.Errorf("%s: got api = %q, want %q", c.name, got.API, c.want)
		}
	}
}

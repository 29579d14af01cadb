package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/exitcode"
)

const nodeFile = `name = "file"
data_dir = "data"
listen = "127.0.0.1:1"
ca_file = "ca.crt"
cert_file = "/etc/n1.crt"
key_file = "n1.key"
gossip_key_file = "gossip.key"
join = ["a:1", "b:1"]
bootstrap_expect = 2
`

func TestAnInvalidSettingIsAUsageError(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "n1.toml", []byte(nodeFile))
	for flag, says := range map[string]string{
		"--shards=257": "shards 257, want 0 to 256", "--shards=many": "--shards",
		"--request-bytes=much": `--request-bytes "much", want a number of bytes or a size, such as "128MiB"`,
	} {
		runHere(t, nil, "server", "--config", filepath.Join(dir, "n1.toml"), flag).mustFail(t, exitcode.Misused, says)
	}
	if _, err := os.Stat(filepath.Join(dir, "data")); err == nil {
		t.Error("got a data directory, want nothing opened")
	}
}

func TestAFileThatIsNotThereIsNamedWithWhatMakesIt(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "n1.toml", []byte(nodeFile))
	writeFile(t, dir, "ca.crt", nil)
	r := runHere(t, nil, "server", "--config", filepath.Join(dir, "n1.toml"), "--cert-file", filepath.Join(dir, "n1.crt"))
	r.mustFail(t, exitcode.Failed, "manykv: start node file: cert_file: ")
	r.mustFail(t, exitcode.Failed, "hint: 'manykv cert ca' creates a cluster's CA and gossip key, 'manykv cert node' a node's certificate and key\n")
}

func TestTheHelpsExampleIsAConfiguration(t *testing.T) {
	_, example, ok := strings.Cut(serverHelp, "# manykv.toml\n")
	if !ok {
		t.Fatal("there is no example in the help")
	}
	example, _, _ = strings.Cut(example, "\n\n")
	dir := t.TempDir()
	writeFile(t, dir, "manykv.toml", []byte(example))
	cfg, err := loadFile(t, filepath.Join(dir, "manykv.toml"))
	if err != nil || cfg.BootstrapExpect != len(cfg.Join) {
		t.Errorf("got %+v, %v, want a whole configuration", cfg, err)
	}
}

func TestServerTakesItsFileFromTheEnvironment(t *testing.T) {
	r := runHere(t, map[string]string{"MANYKV_CONFIG": "/nowhere/n1.toml"}, "server")
	r.mustFail(t, exitcode.Failed, "/nowhere/n1.toml")
}

// loadFile returns the configuration of a node in a file.
func loadFile(t *testing.T, file string) (*server.Config, error) {
	t.Helper()
	set := pflag.NewFlagSet("server", pflag.ContinueOnError)
	flags := server.AddFlags(set)
	if err := set.Parse([]string{"--config", file}); err != nil {
		t.Fatal(err)
	}
	return flags.Load(noEnvironment)
}

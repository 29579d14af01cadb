package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// Nodes and clients both have the setting zone, so it does not say whose file it is.
func TestCommandsTakeTheZoneFromEitherKindOfFile(t *testing.T) {
	t.Parallel()
	const shared = "ca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\nzone = 'eu-1a'\n"
	for own, node := range map[string]bool{"addrs = ['a:1']": false, "through = true": false, "data_dir = 'data'": true} {
		dir := t.TempDir()
		writeFile(t, dir, "some.toml", []byte(shared+own))
		cfg, err := readFile(filepath.Join(dir, "some.toml"), noEnvironment)
		testkit.Must(t, err)
		if cfg.Zone != "eu-1a" || cfg.node != node {
			t.Errorf("with %s: zone %q, a node's file: %v; want eu-1a, %v", own, cfg.Zone, cfg.node, node)
		}
	}
}

func TestAPackagedNodeIsNotToldToStartACluster(t *testing.T) {
	t.Chdir(t.TempDir())
	status := func() result {
		p, stdout, stderr := newProgram("")
		p.conn.packagedFile = filepath.Join("etc", "manykv.toml")
		return result{p.run(t.Context(), []string{"status"}), stdout.String(), stderr.String()}
	}
	status().mustFail(t, exitcode.Misused, "'manykv up' starts a cluster")
	writeFile(t, "etc", "manykv.toml", nil)
	r := status()
	r.mustFail(t, exitcode.Misused, "run the command as root with --config etc/manykv.toml")
	if strings.Contains(r.stderr, "manykv up") {
		t.Errorf("got\n%s\nwant no advice to start another cluster", r.stderr)
	}
}

func environmentOf(variables map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := variables[name]
		return value, ok
	}
}

func TestAnEmptyVariableSelectsNoOtherCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, defaultDir, clientFile, []byte("addrs = ['127.0.0.1:1']\nca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\n"))
	runHere(t, map[string]string{"MANYKV_CONFIG": ""}, "server").mustFail(t, exitcode.Misused, "MANYKV_CONFIG is empty")
	for _, name := range []string{"MANYKV_CONFIG", "MANYKV_ADDR"} {
		environment := map[string]string{name: ""}
		runHere(t, environment, "bucket", "delete", "users", "--yes").mustFail(t, exitcode.Misused, name+" is empty")
		named := connection{config: filepath.Join(defaultDir, clientFile), timeout: defaultTimeout}
		if _, err := named.load(environmentOf(environment)); err != nil {
			t.Errorf("with --config and an empty %s: %v", name, err)
		}
	}
}

// Root may read everything, so files take the place of the directories.
func TestCompleteFlagsNeedNoReadableDirectories(t *testing.T) {
	for _, unreadable := range []string{defaultDir, ".config"} {
		dir := t.TempDir()
		t.Chdir(dir)
		writeFile(t, dir, unreadable, nil)
		environment := environmentOf(map[string]string{homeVariable(): dir})
		c := connection{addrs: []string{"n1:7400"}, ca: "ca", cert: "c", key: "k", timeout: defaultTimeout}
		if cfg, err := c.load(environment); err != nil || cfg.Addrs[0] != "n1:7400" || cfg.KeyFile != "k" {
			t.Errorf("%s: got %+v, %v, want what the flags say", unreadable, cfg, err)
		}
		c.key = ""
		if _, err := c.load(environment); err == nil || !strings.Contains(err.Error(), "not a directory") {
			t.Errorf("%s, without --key-file: got %v, want the error of the search", unreadable, err)
		}
	}
}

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

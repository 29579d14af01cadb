package main

import (
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
)

func TestCertificatesAreMadeOnceAndFitTogether(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ line, want string }{
		{"cert ca --cluster prod", "certs/ca.crt\ncerts/ca.key\ncerts/gossip.key\n"},
		{"cert node n1 --host 10.0.0.1 --host n1.example.org", "certs/n1.crt\ncerts/n1.key\n"},
		{"cert client app --addr 10.0.0.1:7400 --addr n1:7400", "certs/app.crt\ncerts/app.key\ncerts/client.toml\n"},
		{"cert client other --addr n1:7400 --out other.toml", "certs/other.crt\ncerts/other.key\nother.toml\n"},
	} {
		if r := runHere(t, nil, strings.Fields(c.line)...); r.code != 0 || filepath.ToSlash(r.stdout) != c.want {
			t.Fatalf("%s: got exit code %d,\n%s%s\nwant 0 and\n%s", c.line, r.code, r.stdout, r.stderr, c.want)
		}
	}
	for file, want := range map[string]client.Config{
		filepath.Join("certs", "client.toml"): {Addrs: []string{"10.0.0.1:7400", "n1:7400"}, CAFile: "certs/ca.crt", CertFile: "certs/app.crt", KeyFile: "certs/app.key"},
		"other.toml":                          {Addrs: []string{"n1:7400"}, CAFile: "certs/ca.crt", CertFile: "certs/other.crt", KeyFile: "certs/other.key"},
	} {
		if cfg, err := client.LoadConfig(file); err != nil || !reflect.DeepEqual(cfg, want) {
			t.Errorf("%s: got %+v, %v, want %+v", file, cfg, err, want)
		}
	}
	for _, c := range []struct{ line, says string }{
		{"cert ca --cluster prod", "never overwritten"},
		{"cert node n1", "never overwritten"},
		{"cert client third --addr n1:7400", "use --out to write another file"},
		{"cert client app --addr n1:7400 --out app.toml", "never overwritten"},
		{"cert node N1", `"N1"`},
	} {
		runHere(t, nil, strings.Fields(c.line)...).mustFail(t, exitcode.Failed, c.says)
	}
	for _, addr := range []string{"foo", ":7400", "n1:", "n1:0", "n1:http", "n1:70000"} {
		r := runHere(t, nil, "cert", "client", "third", "--addr", "n1:7400", "--addr", addr, "--out", "third.toml")
		r.mustFail(t, exitcode.Misused, `--addr "`+addr+`", want host:port`)
	}
	for _, file := range []string{filepath.Join("certs", "third.crt"), "third.toml"} {
		if _, err := os.Stat(file); err == nil {
			t.Errorf("got %s, want nothing made when not all of it can be", file)
		}
	}
}

// TestCertificatesComeFromTheLocalClustersCA: a second CA would be of no use to it.
func TestCertificatesComeFromTheLocalClustersCA(t *testing.T) {
	t.Chdir(t.TempDir())
	dir := filepath.Join(defaultDir, "certs")
	if r := runHere(t, nil, "cert", "ca", "--cluster", "local", "--dir", dir); r.code != 0 {
		t.Fatalf("got %+v", r)
	}
	runHere(t, nil, "cert", "node", "n4").mustFail(t, exitcode.Failed, "no CA in certs; the CA of 'manykv up' is in "+dir+": use --dir "+dir)
}

func TestConnectionFlagsWinOverTheFile(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	writeFile(t, dir, filepath.Join(defaultDir, clientFile), []byte("addrs = ['f:1']\nca_file = 'ca'\ncert_file = 'cert'\nkey_file = 'key'\n"))
	c := connection{timeout: defaultTimeout}
	cfg, err := c.load(noEnvironment)
	if err != nil || !reflect.DeepEqual(cfg.Addrs, []string{"f:1"}) || cfg.Through || cfg.CAFile != filepath.Join(defaultDir, "ca") {
		t.Errorf("got %+v, %v, want the file in %s", cfg, err, defaultDir)
	}
	c = connection{timeout: defaultTimeout, addrs: []string{"a:1"}, through: true, key: "k"}
	cfg, err = c.load(noEnvironment)
	if err != nil || !reflect.DeepEqual(cfg.Addrs, []string{"a:1"}) || !cfg.Through || cfg.KeyFile != "k" || cfg.CertFile != filepath.Join(defaultDir, "cert") {
		t.Errorf("got %+v, %v, want what was given, and the rest of the file", cfg, err)
	}
	t.Chdir(t.TempDir())
	c = connection{timeout: defaultTimeout, addrs: []string{"a:1"}, ca: "a", cert: "b", key: "c"}
	cfg, err = c.load(noEnvironment)
	if err != nil || cfg.CAFile != "a" || cfg.CertFile != "b" || cfg.KeyFile != "c" {
		t.Errorf("got %+v, %v, want what was given to be enough", cfg, err)
	}
}

// TestANodesConfigurationServesAsAClients: commands work on a node's machine, or in its pod, without further flags.
func TestANodesConfigurationServesAsAClients(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	pod := map[string]string{
		"MANYKV_DATA_DIR": "/data", "MANYKV_LISTEN": ":7400", "MANYKV_ADVERTISE": "[10.0.0.5]:7400", "MANYKV_JOIN": "kv-headless:7400",
		"MANYKV_CA_FILE": "/certs/ca.crt", "MANYKV_CERT_FILE": "/certs/kv-0.crt", "MANYKV_KEY_FILE": "/certs/kv-0.key", "MANYKV_GOSSIP_KEY_FILE": "/certs/gossip.key",
	}
	writeFile(t, dir, "n1.toml", []byte("data_dir = 'data'\nlisten = '127.0.0.1:1'\nca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\n"))
	writeFile(t, dir, "app.toml", []byte("addrs = ['f:1']\nca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\n"))
	writeFile(t, dir, "half.toml", []byte("data_dir = 'data'\nca_file = 'ca'\n"))
	load := func(environment map[string]string, c connection) (*configuration, error) {
		c.timeout = defaultTimeout
		return c.load(func(name string) (string, bool) {
			value, ok := environment[name]
			return value, ok
		})
	}
	with := func(name, value string) map[string]string {
		more := maps.Clone(pod)
		more[name] = value
		return more
	}
	for _, c := range []struct {
		name        string
		environment map[string]string
		flags       connection
		addr, cert  string
	}{
		{"the environment of a pod", pod, connection{}, "10.0.0.5:7400", "/certs/kv-0.crt"},
		{"with another address", pod, connection{addrs: []string{"other:1"}}, "other:1", "/certs/kv-0.crt"},
		{"a client's file in it", with("MANYKV_CONFIG", "app.toml"), connection{}, "f:1", "c"},
		{"a flag before that", with("MANYKV_CONFIG", "app.toml"), connection{config: "n1.toml"}, "10.0.0.5:7400", "/certs/kv-0.crt"},
		{"a node's file", map[string]string{"MANYKV_CONFIG": "n1.toml"}, connection{}, "127.0.0.1:1", "c"},
		{"a node's file by flag", nil, connection{config: filepath.Join(dir, "n1.toml")}, "127.0.0.1:1", filepath.Join(dir, "c")},
	} {
		cfg, err := load(c.environment, c.flags)
		if err != nil || !slices.Equal(cfg.Addrs, []string{c.addr}) || cfg.CertFile != c.cert {
			t.Errorf("%s: got %+v, %v, want %s and %s", c.name, cfg, err, c.addr, c.cert)
		}
	}
	for _, c := range []struct {
		environment map[string]string
		says        string
	}{
		{map[string]string{"MANYKV_CONFIG": "none.toml"}, "MANYKV_CONFIG: configuration: open none.toml: no such file"},
		{map[string]string{"MANYKV_CONFIG": "half.toml"}, "half.toml, the configuration of a node lacks advertise (--addr), cert_file (--cert-file), key_file (--key-file)"},
		{map[string]string{"MANYKV_CERT_FILE": "c"}, "the environment, which has the settings of a node (MANYKV_CERT_FILE), lacks advertise (--addr), ca_file"},
		{nil, "no cluster selected: there is no .manykv/client.toml here, and none of --config, --context, MANYKV_CONFIG and --addr was given"},
	} {
		if cfg, err := load(c.environment, connection{}); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("got %+v, %v, want %q", cfg, err, c.says)
		}
	}
	writeFile(t, dir, filepath.Join(defaultDir, clientFile), []byte("addrs = ['local:1']\nca_file = 'ca'\ncert_file = 'c'\nkey_file = 'k'\n"))
	if cfg, err := load(pod, connection{}); err != nil || cfg.Addrs[0] != "local:1" {
		t.Errorf("got %+v, %v, want the local cluster before a node's environment", cfg, err)
	}
}

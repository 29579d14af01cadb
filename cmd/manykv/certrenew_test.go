package main

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/local"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/transport/pki"
)

// commands runs command lines that must succeed, and returns the output of the last one.
func commands(t *testing.T, lines ...string) (last result) {
	t.Helper()
	for _, line := range lines {
		last = runHere(t, nil, strings.Fields(line)...)
		if last.code != 0 {
			t.Fatalf("%s: got exit code %d\n%s", line, last.code, last.stderr)
		}
	}
	return last
}

func TestRenewedCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	commands(t, "cert ca --cluster prod", "cert node n1", "cert node n2")
	writeFile(t, "certs", "web.crt", []byte("x"))
	read := func(file string) string {
		text, err := os.ReadFile(filepath.Join("certs", file))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	n1, n2 := read("n1.crt"), read("n2.crt")
	r := commands(t, "cert renew n1")
	if want := "certs/n1.crt\ncerts/n1.key\n"; r.stdout != want || read("n1.crt") == n1 || read("n2.crt") != n2 {
		t.Errorf("got %q, want %q, and only n1 renewed", r.stdout, want)
	}
	runHere(t, nil, "cert", "renew", "n2", "web").mustFail(t, exitcode.Failed, "certs/web.crt")
	if read("n2.crt") != n2 {
		t.Error("n2 was renewed although not all that were named can be")
	}
	r = commands(t, "cert renew")
	if want := "certs/n1.crt\ncerts/n1.key\ncerts/n2.crt\ncerts/n2.key\n"; r.stdout != want || !strings.HasPrefix(r.stderr, "left unchanged: pki: certs/web.crt") {
		t.Errorf("got %q and %q, want %q, and web.crt to be named", r.stdout, r.stderr, want)
	}
}

func TestRenewalAddsHosts(t *testing.T) {
	t.Chdir(t.TempDir())
	commands(t, "cert ca --cluster prod", "cert node n1 --host old.example --host 10.0.0.1", "cert client app --addr n1:7400")
	for _, c := range []struct {
		line string
		code int
		says string
	}{
		{"cert node n1 --host new.example", exitcode.Failed, "use --host with 'manykv cert renew n1'"},
		{"cert renew --host all.example", exitcode.Misused, "--host needs exactly one NAME, got 0"},
		{"cert renew n1 app --host both.example", exitcode.Misused, "--host needs exactly one NAME, got 2"},
		{"cert renew app --host app.example", exitcode.Failed, "certs/app.crt is a client's certificate"},
	} {
		runHere(t, nil, strings.Fields(c.line)...).mustFail(t, c.code, c.says)
	}
	commands(t, "cert renew n1 --host new.example --host old.example --host 10.0.0.1 --host fd00::1", "cert renew")
	pair, err := tls.LoadX509KeyPair("certs/n1.crt", "certs/n1.key")
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(pair.Leaf.URIs, pair.Leaf.DNSNames, pair.Leaf.IPAddresses)
	if want := "[manykv://prod/node/n1] [old.example new.example] [10.0.0.1 fd00::1]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// The commands in docs/security.md replace a CA.
func TestTheCAIsChanged(t *testing.T) {
	t.Chdir(t.TempDir())
	commands(t, "cert ca --cluster prod", "cert node n1", "cert ca --cluster prod --dir new")
	renew := strings.Fields("cert renew --ca-cert new/ca.crt --ca-key new/ca.key")
	runHere(t, nil, renew...).mustFail(t, exitcode.Failed, "does not trust the CA in new/ca.crt")
	var both []byte
	for _, dir := range []string{"certs", "new"} {
		text, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, text...)
	}
	writeFile(t, "certs", "ca.crt", both)
	commands(t, strings.Join(renew, " "))
	var listed []pki.Listed
	if err := json.Unmarshal([]byte(commands(t, "cert list --json").stdout), &listed); err != nil || len(listed) != 3 {
		t.Fatalf("got %+v, %v, want two CAs and a node", listed, err)
	}
	if node := listed[2]; node.Name != "n1" || node.CA != listed[1].CA || node.CA == listed[0].CA || node.Warning != "" {
		t.Errorf("got %+v, want n1 under the second of %+v", node, listed[:2])
	}
	if r := commands(t, "cert list"); strings.Count(r.stdout, "\n") != 4 || !strings.Contains(r.stdout, "n1.crt  node  n1 ") {
		t.Errorf("got\n%s", r.stdout)
	}
	runHere(t, nil, "cert", "list", "--dir", "none").mustFail(t, exitcode.Failed, "hint: --dir names")
}

func TestCertificatesForOtherMachines(t *testing.T) {
	t.Chdir(t.TempDir())
	commands(t, "cert ca --cluster prod")
	for _, c := range []struct{ line, want string }{
		{"cert node n1 --out machines/n1", "machines/n1/ca.crt\nmachines/n1/gossip.key\nmachines/n1/n1.crt\nmachines/n1/n1.key\n"},
		{"cert client app --addr n1:7400 --out app/", "app/ca.crt\napp/app.crt\napp/app.key\napp/client.toml\n"},
		{"cert renew --dir machines/n1 --ca-cert certs/ca.crt --ca-key certs/ca.key", "machines/n1/n1.crt\nmachines/n1/n1.key\n"},
		{"cert renew --dir machines/n1 --ca-key certs/ca.key --out next", "next/n1.crt\nnext/n1.key\n"},
		{"cert node n2 --ca-cert certs/ca.crt --ca-key certs/ca.key --dir own", "own/ca.crt\nown/n2.crt\nown/n2.key\n"},
		{"cert gossip-key --dir own", "own/gossip.key\n"},
	} {
		if r := commands(t, c.line); r.stdout != c.want {
			t.Errorf("%s: got\n%s\nwant\n%s", c.line, r.stdout, c.want)
		} else if says := "manykv cert gossip-key --dir own"; strings.Contains(r.stderr, says) != strings.HasPrefix(c.line, "cert node n2") {
			t.Errorf("%s: got %q, want %q only where a node has no gossip key", c.line, r.stderr, says)
		}
	}
	if cfg, err := client.LoadConfig(filepath.Join("app", "client.toml")); err != nil || cfg.CAFile != "app/ca.crt" || cfg.CertFile != "app/app.crt" {
		t.Errorf("got %+v, %v, want a configuration beside its files", cfg, err)
	}
	runHere(t, nil, "cert", "renew", "--dir", "own").mustFail(t, exitcode.Failed, "use --ca-key to give the CA's key")
	runHere(t, nil, "cert", "gossip-key", "--dir", "own").mustFail(t, exitcode.Failed, "never overwritten")
	runHere(t, nil, "cert", "node", "n3", "--cluster", "other").mustFail(t, exitcode.Failed, `the CA of cluster "prod", not of "other"`)
}

// makeCluster creates a local cluster of one node without starting it.
func makeCluster(t *testing.T, dir string, port int) *local.Cluster {
	t.Helper()
	c, err := local.Open(dir, &local.Options{Nodes: 1, Port: port}, nil)
	if err == nil {
		err = c.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A cluster created in the year 2000 and not started since: all its certificates have expired.
func TestALocalClusterRenewsItsCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	dir, port := filepath.Join(s.dir, defaultDir), takePorts(t, 3)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		makeCluster(t, dir, port)
	})
	awaitRelease()
	before, _, err := pki.List(filepath.Join(dir, certsDir))
	if err != nil || len(before) != 3 || before[0].Warning != "ended" || before[2].Warning != "ended" {
		t.Fatalf("got %+v, %v, want ended certificates", before, err)
	}
	up := s.background("up")
	up.says("The cluster is ready. Press Ctrl-C to stop it.")
	after, _, err := pki.List(filepath.Join(dir, certsDir))
	if err != nil || len(after) != 3 {
		t.Fatalf("got %+v, %v, want as many as before", after, err)
	}
	for _, l := range after {
		if l.Warning != "" || l.Ends.Before(time.Now().AddDate(0, 11, 0)) {
			t.Errorf("got %+v, want it renewed", l)
		}
	}
	if code := up.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}

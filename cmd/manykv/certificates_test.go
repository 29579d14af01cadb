package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
	"github.com/manykv/manykv/transport/pki"
)

// lone writes the configuration of a cluster of one node, and of its client.
func (s *site) lone() {
	s.t.Helper()
	port := takePorts(s.t, 1)
	certs := filepath.Join(s.dir, "certs")
	for _, err := range []error{pki.NewCA(certs, "lone"), pki.IssueNode(certs, "n1", nil), pki.IssueClient(certs, "app")} {
		if err != nil {
			s.t.Fatal(err)
		}
	}
	for file, text := range map[string]string{
		"n1.toml": fmt.Sprintf("data_dir = 'data'\nlisten = '127.0.0.1:%d'\nbootstrap_expect = 1\nca_file = 'certs/ca.crt'\ncert_file = 'certs/n1.crt'\n"+
			"key_file = 'certs/n1.key'\ngossip_key_file = 'certs/gossip.key'\n", port),
		"client.toml": fmt.Sprintf("addrs = ['127.0.0.1:%d']\nca_file = 'certs/ca.crt'\ncert_file = 'certs/app.crt'\nkey_file = 'certs/app.key'\n", port),
	} {
		if err := os.WriteFile(filepath.Join(s.dir, file), []byte(text), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
}

// TestANodeWaitsForACertificate: with an expired one, a node stays alive but not ready; a client fails.
func TestANodeWaitsForACertificate(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	s.lone()
	now := time.Now().UTC() // in a local zone, a day may have 23 hours
	ca := certtest.NewCA(t, "one", now.AddDate(1, 0, 0))
	expiry := func(days int) time.Time { return now.AddDate(0, 0, days).Add(time.Hour) }
	certify := func(file, identity string, days int) {
		pair := ca.Issue(t, "manykv://lone/"+identity, now.AddDate(-1, 0, 0), expiry(days))
		path := filepath.Join(s.dir, "certs", file)
		certtest.Replace(t, map[string]string{filepath.Join(s.dir, "certs", "ca.crt"): ca.PEM, path + ".crt": pair.Cert, path + ".key": pair.Key})
	}
	certify("n1", "node/n1", -1)
	certify("app", "client/app", -1)
	http := fmt.Sprint("127.0.0.1:", takePorts(t, 1))
	server := s.background("server", "--config", "n1.toml", "--http", http)
	server.says("certificate expired")
	server.says("node started")
	s.expect(0, "ok\n", "health", "--http", http, "--timeout", testkit.Limit.String())
	ended := "expired on " + expiry(-1).Format(time.RFC3339)
	s.runUntil(func(r result) bool {
		return r.code == exitcode.Failed && strings.Contains(r.stderr, ended) && strings.Contains(r.stderr, "manykv cert renew")
	}, "health", "--http", http, "--ready")
	// With this time-out, the test would hang if the client retried with its expired certificate.
	s.run("", "status", "--config", "client.toml", "--timeout", "24h").mustFail(t, exitcode.Failed, "that of manykv://lone/client/app "+ended)

	certify("n1", "node/n1", 100)
	certify("app", "client/app", 5)
	server.says("certificates renewed")
	out := s.must("", "status", "--config", "client.toml", "--wait", testkit.Limit.String())
	if !strings.Contains(out, "the certificate of this client expires on") || !strings.Contains(out, ", in 5 days\n") {
		t.Errorf("got\n%s\nwant that the client's certificate expires soon", out)
	}
	if code := server.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d after SIGTERM, want 0", code)
	}
}

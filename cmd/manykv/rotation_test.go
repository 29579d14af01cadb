package main

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

// TestGatewaysUseCurrentCertificates: new Redis and HTTP clients see the current certificate, and connections made before
// continue.
func TestGatewaysUseCurrentCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	s.lone()
	trusted := ""
	certify := func(ca *certtest.CA) {
		trusted += ca.PEM
		now := time.Now()
		pair := ca.Issue(t, "manykv://lone/node/n1", now.Add(-time.Hour), now.Add(time.Hour))
		path := filepath.Join(s.dir, "certs", "n1")
		certtest.Replace(t, map[string]string{filepath.Join(s.dir, "certs", "ca.crt"): trusted, path + ".crt": pair.Cert, path + ".key": pair.Key})
	}
	first := takePorts(t, 2)
	redis, api := fmt.Sprintf("%s:%d", loopback, first), fmt.Sprintf("%s:%d", loopback, first+1)
	var server *process
	var connected []func() error
	for generation := range 3 {
		name := fmt.Sprint("CA ", generation)
		certify(certtest.NewCA(t, name, time.Now().AddDate(1, 0, 0)))
		if generation == 0 {
			server = s.background("server", "--config", "n1.toml", "--redis", redis, "--redis-tls", "--api", api, "--api-tls")
			server.says("serving the HTTP API")
			s.must("", "status", "--config", "n1.toml", "--wait", testkit.Limit.String())
		} else {
			server.signal(syscall.SIGHUP)
			server.says(fmt.Sprintf("cas=%d", generation+1))
		}
		connected = append(connected, overRedis(t, redis, name), overHTTP(t, api, name))
		for i, use := range connected {
			if err := use(); err != nil {
				t.Errorf("connection %d, with %s in use: %v", i, name, err)
			}
		}
	}
}

// showing accepts any server whose certificate is from the CA of a name.
func showing(ca string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
		if got := state.PeerCertificates[0].Issuer.CommonName; got != ca {
			return fmt.Errorf("the certificate is from %s, want %s", got, ca)
		}
		return nil
	}}
}

// overRedis connects as a Redis client, and returns what uses the connection.
func overRedis(t *testing.T, addr, ca string) (use func() error) {
	t.Helper()
	var conn *tls.Conn
	testkit.Eventually(t, func() string { // the node may have read some of the new files before the others
		var err error
		conn, err = tls.Dial("tcp", addr, showing(ca))
		if err != nil {
			return err.Error()
		}
		return ""
	})
	t.Cleanup(func() { _ = conn.Close() })
	answers := bufio.NewReader(conn)
	return func() error {
		_ = conn.SetDeadline(time.Now().Add(testkit.Limit))
		if _, err := io.WriteString(conn, "PING\r\n"); err != nil {
			return err
		}
		if answer, err := answers.ReadString('\n'); err != nil || answer != "+PONG\r\n" {
			return fmt.Errorf("got %q (%w), want PONG", answer, err)
		}
		return nil
	}
}

// overHTTP does the same with HTTP. A second connection would be refused once the certificate has changed.
func overHTTP(t *testing.T, addr, ca string) (use func() error) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: showing(ca), ForceAttemptHTTP2: true}, Timeout: testkit.Limit}
	t.Cleanup(client.CloseIdleConnections)
	return func() error {
		answer, err := client.Get("https://" + addr + "/v1/buckets/none")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if body, err := io.ReadAll(answer.Body); err != nil || !strings.Contains(string(body), "no-such-bucket") {
			return fmt.Errorf("got %s %s (%w), want no-such-bucket", answer.Status, body, err)
		}
		return nil
	}
}

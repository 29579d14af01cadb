package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestHTTPAPI: under `up`, the API shares the port of the metrics. It needs no secret until there are users.
func TestHTTPAPI(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	port := takePorts(t, 1)
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)), "--http", strconv.Itoa(port)).says("The cluster is ready.")
	s.must("", "bucket", "create", "files")
	expect := func(method, key, secret string, status int, want string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, fmt.Sprintf("http://%s:%d/v1/buckets/files/keys/%s", loopback, port, key), strings.NewReader("v"))
		if err != nil {
			t.Fatal(err)
		}
		if secret != "" {
			r.Header.Set("Authorization", "Bearer "+secret)
		}
		var answer *http.Response
		testkit.Await(t, "the node knows whether there are users", func() bool {
			r.Body = io.NopCloser(strings.NewReader("v"))
			answer, err = http.DefaultClient.Do(r)
			testkit.Must(t, err)
			if answer.StatusCode == http.StatusServiceUnavailable {
				_ = answer.Body.Close()
				return false
			}
			return true
		})
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		if err != nil || answer.StatusCode != status || !strings.Contains(string(body), want) {
			t.Errorf("%s %s: got %s %s (%v), want %d %s", method, key, answer.Status, body, err, status, want)
		}
	}
	expect("PUT", "a//b", "", http.StatusNoContent, "")
	s.expect(0, "v", "get", "files", "a//b")
	if status, text := fetch(t, fmt.Sprintf("http://%s:%d/metrics", loopback, port)); status != http.StatusOK || !strings.Contains(text, "manykv_node_info") {
		t.Errorf("the metrics beside the API have status %d", status)
	}
	s.must("", "user", "add", "client", "--role", "admin", "--bucket", "*")
	secret := strings.TrimSpace(s.must("", "user", "add", "app", "--role", "read", "--bucket", "files", "--secret"))
	expect("GET", "a//b", "", http.StatusUnauthorized, "Authorization: Bearer")
	expect("GET", "a//b", "mkv_wrong", http.StatusUnauthorized, "no user has this secret")
	expect("GET", "a//b", secret, http.StatusOK, "v")
	expect("PUT", "a//b", secret, http.StatusForbidden, "lacks role write")
}

// TestHTTPAPIOfItsOwn: it can have another address than the metrics, with TLS.
func TestHTTPAPIOfItsOwn(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	first := takePorts(t, 3)
	addr := func(port int) string { return fmt.Sprintf("%s:%d", loopback, port) }
	node := addr(first + 2)
	s.must("", "cert", "ca", "--dir", ".", "--cluster", "test")
	s.must("", "cert", "node", "n1", "--dir", ".", "--host", loopback)
	s.must("", "cert", "client", "app", "--dir", ".", "--addr", node)
	s.background("server", "--data-dir", "data", "--listen", node, "--bootstrap-expect", "1", "--http", addr(first),
		"--ca-file", "ca.crt", "--cert-file", "n1.crt", "--key-file", "n1.key", "--gossip-key-file", "gossip.key",
		"--api", addr(first+1), "--api-tls").says("serving the HTTP API")
	s.must("", "status", "--config", clientFile, "--wait", testkit.Limit.String())
	ca, err := os.ReadFile(filepath.Join(s.dir, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.LoadX509KeyPair(filepath.Join(s.dir, "app.crt"), filepath.Join(s.dir, "app.key"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}}}}
	defer client.CloseIdleConnections()
	answer, err := client.Get("https://" + addr(first+1) + "/v1/buckets/none")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if body, err := io.ReadAll(answer.Body); err != nil || !strings.Contains(string(body), "no-such-bucket") {
		t.Errorf("got %s %s (%v), want no-such-bucket", answer.Status, body, err)
	}
	shows(t, &client, "https://"+addr(first+1)+"/", "the node is serving")
	if status, _ := fetch(t, "http://"+addr(first)+"/"); status != http.StatusNotFound {
		t.Errorf("the address of the metrics has the console, too: %d", status)
	}
	if status, text := fetch(t, "http://"+addr(first)+"/v1/buckets/none"); status != http.StatusNotFound || strings.Contains(text, "no-such-bucket") {
		t.Errorf("the address of the metrics has the API, too: %d %s", status, text)
	}
}

package httpapi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/transport/pki"
)

// TestTLS: a certificate of the cluster is enough for clients anywhere, and those of others are refused.
func TestTLS(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		cfg.Anonymous = roles{} // who has no certificate may do nothing
		cfg.Authenticate = func(context.Context, string) (httpapi.Access, error) { return nil, nil }
		cfg.Certified = func(state *tls.ConnectionState) (httpapi.Access, error) { return node.Certified(state) }
		h, err := httpapi.New(cfg)
		testkit.Must(t, err)
		s := virtual.NewServer(t, h)
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		s.TLS = node.UserTLS()
		s.EnableHTTP2 = true
		s.StartTLS()
		defer s.Close()
		defer h.Close()

		certs := filepath.Join(node.dir, "certs")
		ca, err := os.ReadFile(filepath.Join(certs, "ca.crt"))
		testkit.Must(t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca)
		others := t.TempDir()
		testkit.Must(t, pki.NewCA(others, "other"))
		testkit.Must(t, pki.IssueClient(others, "app"))
		for _, c := range []struct {
			dir    string // the certificate's directory
			status int    // 0: the connection is refused
		}{{certs, 200}, {"", 401}, {others, 0}} {
			own := &tls.Config{RootCAs: roots}
			if c.dir != "" {
				cert, err := tls.LoadX509KeyPair(filepath.Join(c.dir, "app.crt"), filepath.Join(c.dir, "app.key"))
				testkit.Must(t, err)
				own.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
			}
			client := http.Client{Transport: &http.Transport{DialContext: virtual.Dial, TLSClientConfig: own, ForceAttemptHTTP2: true}}
			defer client.CloseIdleConnections()
			answer, err := client.Get(s.URL + "/v1/buckets/tagged")
			if c.status == 0 {
				if err == nil {
					t.Errorf("a certificate of another cluster: %s", answer.Status)
				}
				continue
			}
			testkit.Must(t, err)
			testkit.Must(t, answer.Body.Close())
			if answer.StatusCode != c.status || answer.ProtoMajor != 2 {
				t.Errorf("certificate in %q: got %s by %s, want %d by HTTP/2", c.dir, answer.Status, answer.Proto, c.status)
			}
			client.CloseIdleConnections()
		}
	})
}

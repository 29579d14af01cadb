package s3

import (
	"crypto/tls"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAPrivateCAWorksWithAServerThatPrefersHTTP2(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
	}))
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	testkit.Must(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	environment(t, map[string]string{"AWS_CA_BUNDLE": bundle, "AWS_ENDPOINT_URL": server.URL})

	cfg, err := FromEnvironment(t.Context(), "backups")
	testkit.Must(t, err)
	b, err := Open(cfg)
	testkit.Must(t, err)
	defer b.Close()
	testkit.Must(t, b.Remove(t.Context(), "old"))
}

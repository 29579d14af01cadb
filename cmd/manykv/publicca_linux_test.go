package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/testkit"
)

const publicCA = "Amazon Root CA 1"

// namingAPublicCA returns the address of a server whose certificate only names a public CA as its issuer, because a test
// cannot get a real one. Clients refuse it, but their error mentions the CA only if they know it.
func namingAPublicCA(t *testing.T) string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(t, err)
	issuer := &x509.Certificate{Subject: pkix.Name{Country: []string{"US"}, Organization: []string{"Amazon"}, CommonName: publicCA}}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.ParseIP(loopback)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, issuer, key.Public(), key)
	testkit.Must(t, err)
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// outgoing has the ways in which commands connect to servers that are not nodes.
var outgoing = map[string]func(t *testing.T, addr string) error{
	"S3": func(t *testing.T, addr string) error {
		t.Setenv("AWS_ENDPOINT_URL", "https://"+addr)
		t.Setenv("AWS_ACCESS_KEY_ID", "test")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
		return openBackup(t)
	},
	"credentials for S3": func(t *testing.T, addr string) error {
		t.Setenv("AWS_ENDPOINT_URL", "http://"+refusing(t))
		t.Setenv("AWS_ENDPOINT_URL_STS", "https://"+addr)
		t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::1:role/backup")
		t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", guestFile(t, "token"))
		t.Setenv("AWS_MAX_ATTEMPTS", "1")
		return openBackup(t)
	},
	"Redis": func(t *testing.T, addr string) error {
		server, err := resp.ParseURL("rediss://" + addr)
		testkit.Must(t, err)
		server.Timeout = testkit.Limit
		_, err = resp.Dial(t.Context(), server, 1)
		return err
	},
	"a guest": func(t *testing.T, addr string) error {
		g := guest{allowHTTP: []string{addr}}
		_, _, err := get(&http.Client{Transport: g.http(terminal.Standard())(addr)}, "https://"+addr)
		return err
	},
}

func openBackup(t *testing.T) error {
	place, err := backup.OpenPlace(t.Context(), "s3://backups/prod/")
	testkit.Must(t, err)
	defer place.Close()
	_, _, _, err = place.Open(t.Context())
	return err
}

// A process reads the system's roots only once, so each case needs its own process.
func TestPublicCAsAreKnownWithoutRootsOfTheSystem(t *testing.T) {
	const variable = "TEST_OUTGOING"
	if connect := outgoing[os.Getenv(variable)]; connect != nil {
		if err := connect(t, namingAPublicCA(t)); err == nil || !strings.Contains(err.Error(), publicCA) {
			t.Errorf("got %v, want a refusal that mentions %s", err, publicCA)
		}
		return
	}
	t.Parallel()
	binary, err := os.Executable()
	testkit.Must(t, err)
	empty := t.TempDir()
	for name := range outgoing {
		cmd := exec.CommandContext(t.Context(), binary, "-test.run=^"+t.Name()+"$")
		cmd.Env = []string{variable + "=" + name, "HOME=" + empty, "SSL_CERT_DIR=" + empty, "SSL_CERT_FILE=" + os.DevNull}
		var out strings.Builder
		cmd.Stdout, cmd.Stderr = &out, &out
		testkit.Must(t, startProcess(cmd))
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}

package publicca

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

func trusts(t *testing.T, roots *x509.CertPool, der []byte) bool {
	t.Helper()
	cert, err := x509.ParseCertificate(der)
	testkit.Must(t, err)
	_, err = cert.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: cert.NotBefore})
	return err == nil
}

func TestPrivateCAsAddToThePublicOnes(t *testing.T) {
	text := certtest.NewCA(t, "private", time.Now().AddDate(1, 0, 0)).PEM
	private, _ := pem.Decode([]byte(text))
	var public []byte
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			public = root.Certificate
		}
	}
	for name, saved := range map[string]string{"plain": text, "on Windows": "\uFEFF" + strings.ReplaceAll(text, "\n", "\r\n")} {
		roots, err := publicRoots()
		testkit.Must(t, err)
		testkit.Must(t, addPrivate(roots, os.DirFS(filepath.Join(t.TempDir(), "missing"))))
		if trusts(t, roots, private.Bytes) {
			t.Fatal("the private CA is trusted without its file")
		}
		testkit.Must(t, addPrivate(roots, fstest.MapFS{"ca.crt": {Data: []byte(saved)}, "..data/ca.crt": {}, "README": {}}))
		if gotPrivate, gotPublic := trusts(t, roots, private.Bytes), trusts(t, roots, public); !gotPrivate || !gotPublic {
			t.Errorf("%s: the private CA is trusted: %t, a public one: %t, want both", name, gotPrivate, gotPublic)
		}
	}
}

func TestAPrivateCAMustBePEM(t *testing.T) {
	err := addPrivate(x509.NewCertPool(), fstest.MapFS{"ca.crt": {Data: []byte("\x30\x82")}})
	if err == nil || !strings.Contains(err.Error(), "ca.crt has no certificate, want PEM") {
		t.Errorf("got %v, want an error that names the file and the format", err)
	}
}

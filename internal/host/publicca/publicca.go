// Package publicca lets the program verify servers such as object stores on a system without root
// certificates, such as the container image.
//
// It changes only the roots that crypto/x509 uses by default. Nodes and clients verify each other
// with the cluster's CA alone, and are not affected.
package publicca

import (
	"crypto/x509"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/manykv/manykv/internal/textfile"
)

// privateDir is where Debian and Alpine expect private CAs, and where the Helm chart mounts one.
// SSL_CERT_DIR would not do, because its certificates would replace the public ones.
const privateDir = "/usr/local/share/ca-certificates"

// Trust makes the process trust Mozilla's roots as of build time, and the CAs in privateDir. It does
// nothing if the system has roots, or if SSL_CERT_FILE or SSL_CERT_DIR names some.
//
// Call it before connecting to a server that is not a node. The first call takes milliseconds, which
// is why the program does not make it at every start.
func Trust() error { return trustOnce() }

var trustOnce = sync.OnceValue(func() error {
	if system, err := x509.SystemCertPool(); err == nil && !system.Equal(x509.NewCertPool()) {
		return nil
	}
	roots, err := publicRoots()
	if err != nil {
		return err
	}
	if err := addPrivate(roots, os.DirFS(privateDir)); err != nil {
		return fmt.Errorf("private CAs in %s: %w", privateDir, err)
	}
	x509.SetFallbackRoots(roots)
	return nil
})

func publicRoots() (*x509.CertPool, error) {
	roots := x509.NewCertPool()
	for root := range bundle.Roots() {
		cert, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			return nil, fmt.Errorf("built-in CA roots: %w", err)
		}
		if root.Constraint != nil {
			roots.AddCertWithConstraint(cert, root.Constraint)
			continue
		}
		roots.AddCert(cert)
	}
	return roots, nil
}

// addPrivate adds the certificates in the .crt files of a directory, which need not exist.
func addPrivate(roots *x509.CertPool, dir fs.FS) error {
	names, err := fs.Glob(dir, "*.crt")
	if err != nil {
		return err
	}
	for _, name := range names {
		text, err := fs.ReadFile(dir, name)
		if err != nil {
			return err
		}
		if !roots.AppendCertsFromPEM(textfile.Decode(text)) {
			return fmt.Errorf("%s has no certificate, want PEM text with -----BEGIN CERTIFICATE-----", name)
		}
	}
	return nil
}

package server

import (
	"crypto/x509"
	"fmt"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// trustPublicRoots lets this process verify public certificates on systems without CA
// roots, such as a container with only this program. It uses Mozilla's list as of build
// time; the system's roots, or those in SSL_CERT_FILE and SSL_CERT_DIR, take precedence.
// Parsing the list takes milliseconds, so only code that connects to other servers than
// manykv's by TLS calls it.
var trustPublicRoots = sync.OnceValue(func() error {
	roots := x509.NewCertPool()
	for root := range bundle.Roots() {
		cert, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			return fmt.Errorf("built-in CA roots: %w", err)
		}
		if root.Constraint != nil {
			roots.AddCertWithConstraint(cert, root.Constraint)
			continue
		}
		roots.AddCert(cert)
	}
	x509.SetFallbackRoots(roots)
	return nil
})

package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// ErrExpired means that our own certificate, or that of its CA, has expired or is not valid yet.
var ErrExpired = errors.New("certificate not valid")

// Credentials holds our certificate and the CAs that we trust. It is immutable.
type Credentials struct {
	Cert tls.Certificate // our certificate, with its key

	files certFiles // the files from which they were read
	self  Identity
	chain []*x509.Certificate // Cert and the intermediates between it and the CA
	ca    *x509.CertPool
	cas   []*x509.Certificate // the certificates in ca

	own    Validity // validity of our certificate
	issuer Validity // validity of the CA above it and of the intermediates, on the path that is valid longest

	overlap *overlap // what is kept of the previous credentials; nil if nothing is
	older   bool     // set in the result of ForOldFiles
}

// parseCredentials makes the checks that peers would make, because an error message is most helpful
// here. It accepts certificates that have expired or are not valid yet.
func (s *Store) parseCredentials(files certFiles) (*Credentials, error) {
	creds := &Credentials{files: files, cas: parseCAs(files.ca)}
	if len(creds.cas) == 0 {
		return nil, fmt.Errorf("CA certificate: %s contains no PEM certificate", s.source.CA)
	}
	creds.ca = poolOf(creds.cas)
	var err error
	if creds.Cert, err = tls.X509KeyPair([]byte(files.cert), []byte(files.key)); err != nil {
		return nil, fmt.Errorf("certificate %s: %w", s.source.Cert, err)
	}
	chain := make([]*x509.Certificate, len(creds.Cert.Certificate))
	creds.chain = chain
	for i, der := range creds.Cert.Certificate {
		if chain[i], err = x509.ParseCertificate(der); err != nil {
			return nil, fmt.Errorf("certificate %s: %w", s.source.Cert, err)
		}
	}
	if creds.self, err = Identify(chain); err != nil {
		return nil, fmt.Errorf("certificate %s: %w", s.source.Cert, err)
	}
	// Nodes accept and make calls, clients only make them.
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if creds.self.Role == RoleNode {
		usages = append(usages, x509.ExtKeyUsageServerAuth)
	}
	creds.own = Validity{From: chain[0].NotBefore, Until: chain[0].NotAfter}
	for _, usage := range usages {
		paths, err := creds.everValid(chain, usage)
		if err != nil {
			return nil, fmt.Errorf("certificate %s of %s does not stand under %s: %w", s.source.Cert, creds.self, s.source.CA, err)
		}
		creds.issuer = longestValidity(paths)
	}
	return creds, nil
}

// Self returns the identity that our certificate proves.
func (c *Credentials) Self() Identity { return c.self }

// Validity returns the validity of our certificate, and that of the CA that vouches for it.
func (c *Credentials) Validity() (own, ca Validity) { return c.own, c.issuer }

// Usable returns ErrExpired, with the reason, if our certificate is not valid at the given time.
func (c *Credentials) Usable(at time.Time) error {
	_, err := c.paths(c.chain, x509.ExtKeyUsageClientAuth, at)
	if err == nil {
		return nil
	}
	for _, v := range []struct {
		what string
		Validity
	}{{"that", c.own}, {"the CA", c.issuer}} {
		switch {
		case at.After(v.Until):
			return fmt.Errorf("%w: %s of %s expired on %s", ErrExpired, v.what, c.self, v.Until.UTC().Format(time.RFC3339))
		case at.Before(v.From):
			return fmt.Errorf("%w: %s of %s is not valid before %s", ErrExpired, v.what, c.self, v.From.UTC().Format(time.RFC3339))
		}
	}
	return fmt.Errorf("%w: %w", ErrExpired, err)
}

func poolOf(cas []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	return pool
}

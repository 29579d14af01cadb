package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/manykv/manykv/transport/certs"
)

// Listed describes one certificate in a directory.
type Listed struct {
	File    string    `json:"file"`
	Role    string    `json:"role"` // "ca", "node", "client", or "" for a certificate that is not for manykv
	Name    string    `json:"name"`
	Cluster string    `json:"cluster"` // "": unknown
	Ends    time.Time `json:"ends"`
	Days    int       `json:"days"` // days until it expires; negative: days since
	CA      string    `json:"ca"`   // start of the fingerprint of the CA in ca.crt that signed it; "": none
	Warning string    `json:"warning,omitempty"`
}

// List returns the certificates in dir, beginning with those in ca.crt. left contains the reasons
// for files that cannot be read and are omitted.
func List(dir string) (listed []Listed, left []error, err error) {
	names, err := certNames(dir)
	if err != nil {
		return nil, nil, err
	}
	cas, err := readCerts(filepath.Join(dir, caCertFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		left = append(left, err)
	}
	for _, ca := range cas {
		l := describe(filepath.Join(dir, caCertFile), ca)
		l.CA = fingerprint(ca)
		listed = append(listed, l)
	}
	for _, name := range names {
		file := filepath.Join(dir, name+certSuffix)
		chain, err := readCerts(file)
		if err != nil {
			left = append(left, err)
			continue
		}
		l := describe(file, chain[0])
		if ca := anchor(chain, cas); ca != nil {
			l.CA = fingerprint(ca)
		}
		if l.Warning == "" && (l.Role == roleNode || l.Role == roleClient) {
			l.Warning = unusable(filepath.Join(dir, name+keySuffix), chain, cas)
		}
		listed = append(listed, l)
	}
	return listed, left, nil
}

func describe(file string, cert *x509.Certificate) Listed {
	now := time.Now()
	l := Listed{
		File: file, Name: cert.Subject.CommonName, Ends: cert.NotAfter.UTC(),
		Days: int(cert.NotAfter.Sub(now) / certs.Day), Warning: warning(cert, now),
	}
	if id, err := identify(cert); err == nil {
		l.Role = id.role
		l.Name = id.name
		l.Cluster = id.cluster
	} else if cert.IsCA {
		l.Role = "ca"
		if org := cert.Subject.Organization; len(org) == 1 && cert.Subject.CommonName == ownCA+org[0] {
			l.Cluster = org[0]
		}
	}
	return l
}

// warning returns a warning if a certificate has expired or will expire soon, or "".
func warning(cert *x509.Certificate, now time.Time) string {
	if now.Before(cert.NotBefore) {
		return "not valid yet"
	}
	switch before, due := certs.Warning(certs.Validity{From: cert.NotBefore, Until: cert.NotAfter}, now); {
	case !due:
		return ""
	case before == 0:
		return "ended"
	case before == certs.Day:
		return "ends within a day"
	default:
		return fmt.Sprintf("ends within %d days", before/certs.Day)
	}
}

// unusable returns why a node or client with this pair and ca.crt would be refused, or "".
func unusable(keyFile string, chain, cas []*x509.Certificate) string {
	if keys, err := readKeys(keyFile); err == nil && !fits(keys[0], chain[0]) {
		return fmt.Sprintf("%s belongs to another certificate", filepath.Base(keyFile))
	}
	if len(cas) == 0 {
		return ""
	}
	if err := verifyChain(chain[0], chain[1:], cas); err != nil {
		return fmt.Sprintf("not trusted by %s: %v", caCertFile, err)
	}
	return ""
}

// fingerprint returns the first four bytes, in hex, of what `openssl x509 -fingerprint -sha256`
// prints.
func fingerprint(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return fmt.Sprintf("%x", sum[:4])
}

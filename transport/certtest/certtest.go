// Package certtest makes certificates for tests that package pki would not make: valid for seconds,
// expired, or from a second CA. Only tests may import it.
//
// This package is for manykv's own tests, and is not part of its public API.
package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// CA signs certificates.
type CA struct {
	PEM string // its certificate

	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Pair is a certificate and its key, as PEM.
type Pair struct{ Cert, Key string }

// NewCA makes a CA whose certificate is valid for the ten years before until.
func NewCA(t testing.TB, name string, until time.Time) *CA {
	t.Helper()
	return newCA(t, name, until, newKey(t))
}

// Renew makes another certificate for the same CA and key.
func (ca *CA) Renew(t testing.TB, until time.Time) *CA {
	t.Helper()
	return newCA(t, ca.cert.Subject.CommonName, until, ca.key)
}

func newCA(t testing.TB, name string, until time.Time, key *ecdsa.PrivateKey) *CA {
	t.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: until.AddDate(-10, 0, 0), NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	ca := &CA{key: key}
	ca.PEM, ca.cert = sign(t, template, template, key, key)
	return ca
}

// Issue makes a certificate for an identity, such as "manykv://cluster/node/n1", for use by nodes
// and clients.
func (ca *CA) Issue(t testing.TB, identity string, from, until time.Time) Pair {
	t.Helper()
	uri, err := url.Parse(identity)
	if err != nil {
		t.Fatal(err)
	}
	key := newKey(t)
	cert, _ := sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: filepath.Base(uri.Path)}, NotBefore: from, NotAfter: until, URIs: []*url.URL{uri},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca.cert, key, ca.key)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return Pair{Cert: cert, Key: string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))}
}

// Replace replaces files one after the other, each atomically.
func Replace(t testing.TB, contents map[string]string) {
	t.Helper()
	for file, content := range contents {
		if err := os.WriteFile(file+".new", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			t.Fatal(err)
		}
	}
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func sign(t testing.TB, template, parent *x509.Certificate, key, parentKey *ecdsa.PrivateKey) (string, *x509.Certificate) {
	t.Helper()
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		t.Fatal(err)
	}
	template.SerialNumber = serial
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), parentKey)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), cert
}

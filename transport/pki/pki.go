package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"time"

	"github.com/manykv/manykv/transport/certs"
)

const (
	// caLife is ten years: replacing the CA affects every node and client, so it must outlive them.
	caLife = 10 * 365 * 24 * time.Hour
	// leafLife is one year, so that a stolen key stops working even if nobody revokes it.
	leafLife = 365 * 24 * time.Hour
	// backdate allows for clocks that differ: a certificate must be usable as soon as it is copied
	// to another host.
	backdate = time.Hour
	// maxName is the longest DNS label, so that a node's name can be its host name.
	maxName = 63
)

const (
	caCertFile    = "ca.crt"
	caKeyFile     = "ca.key"
	gossipKeyFile = "gossip.key"
)

const (
	certMode = 0o644
	keyMode  = 0o600
	dirMode  = 0o700
)

// ownCA begins the common name of every CA made by this package.
const ownCA = "manykv CA of "

// NewCA makes a cluster's certificate authority and its gossip key: ca.crt, ca.key and gossip.key
// in dir. It never overwrites these files: a cluster whose CA key is lost cannot get new
// certificates.
func NewCA(dir, cluster string) error {
	if err := checkName("cluster", cluster); err != nil {
		return err
	}
	if err := mustNotExist(dir, caCertFile, caKeyFile, gossipKeyFile); err != nil {
		return err
	}
	made, err := makeCA(cluster)
	if err != nil {
		return err
	}
	if err := writePair(dir, "ca", made); err != nil {
		return err
	}
	return NewGossipKey(dir)
}

// makeCA makes the certificate and key of a CA.
func makeCA(cluster string) (*signed, error) {
	template := newTemplate(caLife)
	template.Subject = pkix.Name{CommonName: ownCA + cluster, Organization: []string{cluster}}
	template.IsCA = true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	made, err := certify(template, nil)
	if err != nil {
		return nil, fmt.Errorf("pki: CA certificate: %w", err)
	}
	return made, nil
}

// signed is a new certificate and its key.
type signed struct {
	leaf      *x509.Certificate
	cert, key []byte // as PEM; cert includes the intermediates
}

// certify makes a key and its certificate, which is self-signed if ca is nil.
func certify(template *x509.Certificate, ca *CA) (*signed, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if ca == nil {
		ca = &CA{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key.Public(), ca.key)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	text, err := encodeKey(key)
	return &signed{leaf, encodeCerts(leaf), text}, err
}

// IssueNode writes <name>.crt and <name>.key to dir, signed by the CA there. See CA.IssueNode.
func IssueNode(dir, name string, hosts []string) error {
	ca, err := OpenCA(CAFiles{Dir: dir})
	if err != nil {
		return err
	}
	return ca.IssueNode(dir, name, hosts)
}

// IssueClient writes <name>.crt and <name>.key to dir, signed by the CA there. See CA.IssueClient.
func IssueClient(dir, name string) error {
	ca, err := OpenCA(CAFiles{Dir: dir})
	if err != nil {
		return err
	}
	return ca.IssueClient(dir, name)
}

// newTemplate returns the template of a certificate that is valid from now on.
func newTemplate(life time.Duration) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{SerialNumber: certs.NewSerial(now), NotBefore: now.Add(-backdate), NotAfter: now.Add(life), BasicConstraintsValid: true}
}

func checkName(what, name string) error {
	if name == "" || len(name) > maxName {
		return fmt.Errorf("pki: %s name %q has %d characters, want 1 to %d", what, name, len(name), maxName)
	}
	for _, c := range name {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return fmt.Errorf("pki: %s name %q holds %q, want only a-z, 0-9 and -", what, name, c)
		}
	}
	return nil
}

package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"time"
)

// CAFiles locates a CA's files.
type CAFiles struct {
	Dir     string // the directory with ca.crt and ca.key, unless the next two fields name other files
	Cert    string // the CA's certificate; the file may also contain its issuers, and other CAs to trust
	Key     string
	Cluster string // the cluster for which to issue certificates; empty: the one for which the CA was made
}

// CA signs the certificates of a cluster. It may have been made by another tool.
type CA struct {
	certFile string
	cert     *x509.Certificate
	key      crypto.Signer
	above    []*x509.Certificate // the issuers of cert, nearest first, as far as the file contains them
	trusted  []*x509.Certificate // the CAs in the file, except those in above and expired ones
	own      bool                // NewCA made it
	cluster  string              // empty: unknown
}

// OpenCA reads a CA. It returns an error if the CA cannot sign.
func OpenCA(files CAFiles) (*CA, error) {
	ca, err := readCA(files)
	if err != nil {
		return nil, err
	}
	return ca, ca.check()
}

// readCA reads a CA, even if it may not sign or has expired.
func readCA(files CAFiles) (*CA, error) {
	files.Cert = cmp.Or(files.Cert, filepath.Join(files.Dir, caCertFile))
	files.Key = cmp.Or(files.Key, filepath.Join(files.Dir, caKeyFile))
	certs, err := readCerts(files.Cert)
	if err != nil {
		return nil, err
	}
	keys, err := readKeys(files.Key)
	if err != nil {
		return nil, err
	}
	return findCA(files, certs, keys)
}

// findCA finds the CA certificate that belongs to one of the keys.
func findCA(files CAFiles, certs []*x509.Certificate, keys []crypto.Signer) (*CA, error) {
	authorities := slices.DeleteFunc(slices.Clone(certs), func(c *x509.Certificate) bool { return !c.IsCA })
	if len(authorities) == 0 {
		return nil, fmt.Errorf("pki: %s is not a CA certificate", files.Cert)
	}
	ca := &CA{certFile: files.Cert}
	for _, cert := range authorities {
		for _, key := range keys {
			// A CA may have been renewed with the same key.
			if fits(key, cert) && (ca.cert == nil || cert.NotAfter.After(ca.cert.NotAfter)) {
				ca.cert, ca.key = cert, key
			}
		}
	}
	if ca.cert == nil {
		return nil, fmt.Errorf("pki: %s is not the key of %s", files.Key, files.Cert)
	}
	ca.above = issuersOf(ca.cert, authorities)
	ca.trusted = slices.DeleteFunc(authorities, func(c *x509.Certificate) bool {
		return slices.Contains(ca.above, c) || time.Now().After(c.NotAfter)
	})
	return ca, ca.nameCluster(files.Cluster)
}

// issuersOf returns the issuer of cert, the issuer of that one, and so on, as far as they are
// known.
func issuersOf(cert *x509.Certificate, known []*x509.Certificate) []*x509.Certificate {
	var above []*x509.Certificate
	for !selfSigned(cert) {
		next := slices.IndexFunc(known, func(c *x509.Certificate) bool {
			return c != cert && !slices.Contains(above, c) && bytes.Equal(c.RawSubject, cert.RawIssuer) && cert.CheckSignatureFrom(c) == nil
		})
		if next < 0 {
			break
		}
		cert = known[next]
		above = append(above, cert)
	}
	return above
}

func selfSigned(cert *x509.Certificate) bool { return bytes.Equal(cert.RawSubject, cert.RawIssuer) }

// chain returns the CA's certificate, followed by its issuers.
func (ca *CA) chain() []*x509.Certificate { return append([]*x509.Certificate{ca.cert}, ca.above...) }

// check returns clearer errors than the verification of a new certificate would.
func (ca *CA) check() error {
	if ca.cert.KeyUsage != 0 && ca.cert.KeyUsage&x509.KeyUsageCertSign == 0 {
		return fmt.Errorf("pki: the CA in %s may not sign certificates: its key usage lacks keyCertSign", ca.certFile)
	}
	for _, cert := range ca.chain() {
		switch now := time.Now(); {
		case now.After(cert.NotAfter):
			return fmt.Errorf("pki: the CA %q in %s expired on %s", cert.Subject, ca.certFile, day(cert.NotAfter))
		case now.Before(cert.NotBefore):
			return fmt.Errorf("pki: the CA %q in %s is not valid before %s", cert.Subject, ca.certFile, cert.NotBefore.UTC().Format(time.RFC3339))
		}
	}
	return nil
}

func (ca *CA) nameCluster(asked string) error {
	if org := ca.cert.Subject.Organization; len(org) == 1 && checkName("cluster", org[0]) == nil {
		ca.cluster = org[0]
		ca.own = ca.cert.Subject.CommonName == ownCA+org[0]
	}
	if asked == "" {
		return nil
	}
	if err := checkName("cluster", asked); err != nil {
		return err
	}
	if ca.own && asked != ca.cluster {
		return fmt.Errorf("pki: %s is the CA of cluster %q, not of %q", ca.certFile, ca.cluster, asked)
	}
	ca.cluster = asked
	return nil
}

func (ca *CA) namesNoCluster() error {
	return fmt.Errorf("pki: %s was not made by manykv and names no cluster: name it with --cluster NAME", ca.certFile)
}

// Ends returns when the CA expires. Certificates that it signs expire at that time at the latest.
func (ca *CA) Ends() time.Time {
	return slices.MinFunc(ca.chain(), func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// EndsEarly reports whether a certificate made now would be valid for less than the usual time,
// because the CA expires before.
func (ca *CA) EndsEarly() bool { return ca.Ends().Before(time.Now().Add(leafLife)) }

// IssueNode writes <name>.crt and <name>.key to dir, and ca.crt if there is none. hosts are DNS
// names or IP addresses that are added to the certificate for other tools to check; manykv itself
// identifies a node by its name, never by its address.
func (ca *CA) IssueNode(dir, name string, hosts []string) error {
	return ca.issue(dir, roleNode, name, hosts)
}

// IssueClient writes <name>.crt and <name>.key for a client to dir, and ca.crt if there is none.
// The certificate cannot be used to pose as a node.
func (ca *CA) IssueClient(dir, name string) error {
	return ca.issue(dir, roleClient, name, nil)
}

func (ca *CA) issue(dir, role, name string, hosts []string) error {
	if err := ca.mayIssue(role, name); err != nil {
		return err
	}
	return ca.write(dir, name, ca.template(role, name, hosts))
}

// write signs a certificate and writes it with its key to dir, which must not have a pair of that name.
func (ca *CA) write(dir, name string, template *x509.Certificate) error {
	if err := mustNotExist(dir, name+certSuffix, name+keySuffix); err != nil {
		return err
	}
	made, err := ca.sign(template)
	if err != nil {
		return err
	}
	if err := ca.introduce(dir, made.leaf); err != nil {
		return err
	}
	return writePair(dir, name, made)
}

func (ca *CA) mayIssue(role, name string) error {
	if err := checkName(role, name); err != nil {
		return err
	}
	if name == "ca" || name == "gossip" {
		return fmt.Errorf("pki: %s name %q would overwrite the CA's own files", role, name)
	}
	if ca.cluster == "" {
		return ca.namesNoCluster()
	}
	return nil
}

// template returns the template for the certificate of a node or client.
func (ca *CA) template(role, name string, hosts []string) *x509.Certificate {
	template := newTemplate(leafLife)
	template.Subject = pkix.Name{CommonName: name, Organization: []string{ca.cluster}}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if role == roleNode {
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	template.URIs = []*url.URL{{Scheme: scheme, Host: ca.cluster, Path: "/" + role + "/" + name}}
	addHosts(template, hosts)
	return template
}

// addHosts adds the DNS names and IP addresses that a template lacks.
func addHosts(template *x509.Certificate, hosts []string) {
	for _, host := range hosts {
		switch ip := net.ParseIP(host); {
		case ip == nil && !slices.Contains(template.DNSNames, host):
			template.DNSNames = append(template.DNSNames, host)
		case ip != nil && !slices.ContainsFunc(template.IPAddresses, ip.Equal):
			template.IPAddresses = append(template.IPAddresses, ip)
		}
	}
}

// sign makes a key and a certificate, and checks that the certificate will be trusted.
func (ca *CA) sign(template *x509.Certificate) (*signed, error) {
	if end := ca.Ends(); template.NotAfter.After(end) {
		template.NotAfter = end // if a leaf outlives its CA, the resulting error is puzzling
	}
	made, err := certify(template, ca)
	if err != nil {
		return nil, fmt.Errorf("pki: certificate of %s: %w", template.URIs[0], err)
	}
	chain := ca.chain()
	// Trust only the top of the chain here, so that the constraints of all CAs below it are
	// checked.
	if err := verifyChain(made.leaf, chain, chain[len(chain)-1:]); err != nil {
		return nil, fmt.Errorf("pki: the CA in %s cannot issue a trusted certificate for %s: %w", ca.certFile, template.URIs[0], err)
	}
	for _, cert := range chain {
		if !selfSigned(cert) {
			made.cert = append(made.cert, encodeCerts(cert)...)
		}
	}
	return made, nil
}

// verifyChain verifies a certificate as nodes and clients do.
func verifyChain(leaf *x509.Certificate, intermediates, roots []*x509.Certificate) error {
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	for _, cert := range roots {
		opts.Roots.AddCert(cert)
	}
	for _, cert := range intermediates {
		opts.Intermediates.AddCert(cert)
	}
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if id, err := identify(leaf); err == nil && id.role == roleNode {
		usages = append(usages, x509.ExtKeyUsageServerAuth)
	}
	for _, usage := range usages {
		opts.KeyUsages = []x509.ExtKeyUsage{usage}
		if _, err := leaf.Verify(opts); err != nil {
			return err
		}
	}
	return nil
}

// introduce writes ca.crt to dir. It does not change an existing one, which must vouch for leaf, a
// certificate of this CA.
func (ca *CA) introduce(dir string, leaf *x509.Certificate) error {
	file := filepath.Join(dir, caCertFile)
	there, err := readCerts(file)
	if errors.Is(err, fs.ErrNotExist) {
		return writeNew(file, encodeCerts(ca.trusted...), certMode)
	}
	if err != nil {
		return err
	}
	if err := verifyChain(leaf, ca.chain(), there); err != nil {
		return fmt.Errorf("pki: %s does not trust the CA in %s; first add its certificate there and on every machine: %w", file, ca.certFile, err)
	}
	return nil
}

func day(t time.Time) string { return t.UTC().Format(time.DateOnly) }

package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// scheme begins the identity in a certificate: manykv://<cluster>/<role>/<name>.
const scheme = "manykv"

// The roles in an identity.
const (
	roleNode   = "node"
	roleClient = "client"
)

type identity struct{ cluster, role, name string }

func (id identity) String() string {
	return scheme + "://" + id.cluster + "/" + id.role + "/" + id.name
}

// identify returns the identity in a certificate.
func identify(cert *x509.Certificate) (identity, error) {
	if len(cert.URIs) != 1 || cert.URIs[0].Scheme != scheme {
		return identity{}, errors.New("not a manykv certificate: want one URI manykv://CLUSTER/ROLE/NAME in it")
	}
	uri := cert.URIs[0]
	id := identity{cluster: uri.Host}
	id.role, id.name, _ = strings.Cut(strings.TrimPrefix(uri.Path, "/"), "/")
	if uri.String() != id.String() || id.role != roleNode && id.role != roleClient {
		return identity{}, fmt.Errorf("not a manykv certificate: it is for %s, want manykv://CLUSTER/node/NAME or manykv://CLUSTER/client/NAME", uri)
	}
	if err := checkName("cluster", id.cluster); err != nil {
		return identity{}, err
	}
	return id, checkName(id.role, id.name)
}

// Pair is a manykv certificate and its key, in files of the same name.
type Pair struct {
	Dir, Name string // the files are Dir/Name.crt and Dir/Name.key
	role      string
	leaf      *x509.Certificate
}

// Pairs returns the pairs in dir that the CA can renew: those in names, or all if names is empty.
// left says why the others cannot be renewed.
func (ca *CA) Pairs(dir string, names []string) (pairs []*Pair, left []error, err error) {
	if len(names) == 0 {
		if names, err = certNames(dir); err != nil {
			return nil, nil, err
		}
	}
	known := append(slices.Clone(ca.trusted), ca.above...)
	there, err := readCerts(filepath.Join(dir, caCertFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	known = append(known, there...)
	for _, name := range names {
		if pair, err := ca.pair(dir, name, known); err != nil {
			left = append(left, err)
		} else {
			pairs = append(pairs, pair)
		}
	}
	return pairs, left, nil
}

// certNames returns the names of the certificates in dir, except the CA's.
func certNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	var names []string
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry.Name(), certSuffix); ok && name != "ca" && name != "" && !entry.IsDir() {
			names = append(names, name)
		}
	}
	return names, nil
}

func (ca *CA) pair(dir, name string, known []*x509.Certificate) (*Pair, error) {
	file := filepath.Join(dir, name+certSuffix)
	if name != filepath.Base(name) || name == "ca" || strings.HasSuffix(name, certSuffix) {
		return nil, fmt.Errorf("pki: %q is not the name of a pair: want the name of its files without %s", name, certSuffix)
	}
	chain, err := readCerts(file)
	if err != nil {
		return nil, err
	}
	leaf := chain[0]
	id, err := identify(leaf)
	if err != nil {
		return nil, fmt.Errorf("pki: %s: %w", file, err)
	}
	if ca.own && id.cluster != ca.cluster {
		return nil, fmt.Errorf("pki: %s is for cluster %q, the CA for %q", file, id.cluster, ca.cluster)
	}
	if anchor(chain, known) == nil {
		return nil, fmt.Errorf("pki: %s was signed by %q, which is not one of the CAs here", file, leaf.Issuer)
	}
	for _, suffix := range suffixes {
		if to, err := os.Readlink(filepath.Join(dir, name+suffix)); err == nil && to != (&exchange{name: name}).link(suffix) {
			return nil, fmt.Errorf("pki: %s is a link to %s: renew it there", filepath.Join(dir, name+suffix), to)
		}
	}
	return &Pair{Dir: dir, Name: name, role: id.role, leaf: leaf}, nil
}

// anchor returns the CA that signed the first certificate of a chain, directly or through the
// others, even if some have expired.
func anchor(chain, cas []*x509.Certificate) *x509.Certificate {
	for _, cert := range append(chain[:1:1], issuersOf(chain[0], chain[1:])...) {
		for _, ca := range cas {
			if ca.IsCA && cert.CheckSignatureFrom(ca) == nil {
				return ca
			}
		}
	}
	return nil
}

// Due reports whether two thirds of the certificate's lifetime are over. The rest is enough time to
// notice if a renewal fails.
func (p *Pair) Due() bool { return due(p.leaf) }

func due(leaf *x509.Certificate) bool {
	life := leaf.NotAfter.Sub(leaf.NotBefore)
	return time.Now().After(leaf.NotAfter.Add(-life / 3))
}

// Renew makes a new key, and a certificate for the same identity, hosts and usages that is valid
// for a year. In the pair's own directory they replace the old ones; in another directory nothing
// is overwritten. moreHosts are added to a node's certificate, as by IssueNode.
func (ca *CA) Renew(p *Pair, dir string, moreHosts ...string) error {
	if len(moreHosts) > 0 && p.role != roleNode {
		return fmt.Errorf("pki: %s is a client's certificate, and only a node's has hosts", filepath.Join(p.Dir, p.Name+certSuffix))
	}
	template := newTemplate(leafLife)
	template.RawSubject = p.leaf.RawSubject
	template.KeyUsage = p.leaf.KeyUsage
	template.ExtKeyUsage = p.leaf.ExtKeyUsage
	template.UnknownExtKeyUsage = p.leaf.UnknownExtKeyUsage
	template.URIs = p.leaf.URIs
	template.DNSNames = slices.Clone(p.leaf.DNSNames)
	template.IPAddresses = slices.Clone(p.leaf.IPAddresses)
	template.EmailAddresses = p.leaf.EmailAddresses
	addHosts(template, moreHosts)
	if filepath.Clean(dir) != filepath.Clean(p.Dir) {
		return ca.write(dir, p.Name, template)
	}
	made, err := ca.sign(template)
	if err != nil {
		return err
	}
	if err := ca.introduce(dir, made.leaf); err != nil {
		return err
	}
	return (&exchange{dir: dir, name: p.Name, cert: made.cert, key: made.key}).run()
}

//go:build linux

package pods

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/host/kube/kubetest"
	"github.com/manykv/manykv/internal/testkit"
)

const (
	// leafLife is short, so that pods check their files every two seconds.
	leafLife = 2 * time.Minute
	caLife   = time.Hour
)

// issuer signs certificates as cert-manager does for the chart. Its CA keeps its key when it is renewed.
type issuer struct {
	t    *testing.T
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(t, err)
	return key
}

func (i *issuer) sign(template, parent *x509.Certificate, key *ecdsa.PrivateKey) *x509.Certificate {
	i.t.Helper()
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore = time.Now().Add(-time.Second)
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, i.key)
	testkit.Must(i.t, err)
	cert, err := x509.ParseCertificate(der)
	testkit.Must(i.t, err)
	return cert
}

// renew replaces the CA's certificate.
func (i *issuer) renew() {
	i.t.Helper()
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "manykv"}, NotAfter: time.Now().Add(caLife), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature}
	i.cert = i.sign(ca, ca, i.key)
}

// issue adds a new key pair and the CA's current certificate to the files of a Secret.
func (i *issuer) issue(files map[string][]byte, file, role, name string) {
	i.t.Helper()
	key := newKey(i.t)
	uri := &url.URL{Scheme: "manykv", Host: "manykv", Path: "/" + role + "/" + name}
	leaf := i.sign(&x509.Certificate{
		URIs: []*url.URL{uri}, NotAfter: time.Now().Add(leafLife), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, i.cert, key)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	testkit.Must(i.t, err)
	files[file+".crt"] = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw})
	files[file+".key"] = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	files["ca.crt"] = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.cert.Raw})
}

// TestRotation renews certificates under load as cert-manager does, one by one: first those of nodes and clients, then the
// CA's and all others again.
func TestRotation(t *testing.T) {
	if *program == "" {
		t.Skip("needs -pods")
	}
	const nodes = 3
	k := open(t, filepath.Join("../..", plainManifests), 2*nodes)
	t.Cleanup(k.end)
	i := &issuer{t: t, key: newKey(t)}
	i.renew()
	certs, app := k.set.Metadata.Name+"-certs", k.set.Metadata.Name+"-client"
	shared := map[string][]byte{"gossip.key": fmt.Appendf(nil, "%064x\n", 1)}
	client := map[string][]byte{"client.toml": fmt.Appendf(nil, "addrs = [\"manykv.%s.svc:7400\"]\nca_file = \"ca.crt\"\ncert_file = \"client.crt\"\nkey_file = \"client.key\"\n", kubetest.Namespace)}
	for ordinal := range nodes {
		name := fmt.Sprintf("%s-%d", k.set.Metadata.Name, ordinal)
		i.issue(shared, name, "node", name)
	}
	i.issue(client, "client", "client", "app")
	k.api.SetSecret(certs, shared)
	k.api.SetSecret(app, client)
	k.api.Scale(k.set.Metadata.Name, nodes)
	k.startAll("started", nodes, nodes)
	l := connect(k)
	l.start()
	for _, what := range []string{"certificates renewed", "the CA renewed, then all certificates"} {
		k.measure(l, what, longestCall, func() (did []string) {
			for _, p := range k.pods {
				i.issue(shared, p.name, "node", p.name)
				k.api.SetSecret(certs, shared)
				k.mount(p)
				k.awaitRenewal(p)
				did = append(did, p.name)
			}
			i.issue(client, "client", "client", "app")
			testkit.Must(t, project(l.dir, client, 0))
			return did
		})
		i.renew()
	}
	l.stop()
	l.check()
	k.stop(k.pods...)
}

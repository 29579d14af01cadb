package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// foreign is a CA that was not made by package pki.
type foreign struct {
	cert *x509.Certificate
	key  crypto.Signer
}

func newECKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// newForeign makes a CA signed by parent, or by itself if parent is nil. edit changes its
// permissions.
func newForeign(t testing.TB, name string, key crypto.Signer, parent *foreign, edit func(*x509.Certificate)) *foreign {
	t.Helper()
	template := newTemplate(20 * leafLife)
	template.Subject = pkix.Name{CommonName: name, Organization: []string{"Acme Corp."}}
	template.IsCA, template.BasicConstraintsValid = true, true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature
	if edit != nil {
		edit(template)
	}
	f := &foreign{cert: template, key: key}
	if parent == nil {
		parent = f
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.cert, key.Public(), parent.key)
	if err != nil {
		t.Fatal(err)
	}
	if f.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return f
}

// write writes the certificates, beginning with that of the signing CA, and the signing CA's key to
// files.
func (f *foreign) write(t testing.TB, above ...*foreign) CAFiles {
	t.Helper()
	text := encodeCerts(f.cert)
	for _, ca := range above {
		text = append(text, encodeCerts(ca.cert)...)
	}
	key, err := x509.MarshalPKCS8PrivateKey(f.key)
	if err != nil {
		t.Fatal(err)
	}
	return writeFiles(t, text, pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: key}))
}

func writeFiles(t testing.TB, cert, key []byte) CAFiles {
	t.Helper()
	dir := t.TempDir()
	files := CAFiles{Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), Cluster: "prod-1"}
	for file, text := range map[string][]byte{files.Cert: cert, files.Key: key} {
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

func TestCAsInAllForms(t *testing.T) {
	t.Parallel()
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	testkit.Must(t, err)
	_, edKey, err := ed25519.GenerateKey(rand.Reader)
	testkit.Must(t, err)
	ecKey := newECKey(t)
	sec1, err := x509.MarshalECPrivateKey(ecKey)
	testkit.Must(t, err)
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	pkcs8 := func(key any) []byte {
		der, err := x509.MarshalPKCS8PrivateKey(key)
		testkit.Must(t, err)
		return encode("PRIVATE KEY", der)
	}
	plain := func(text []byte) []byte { return text }
	for what, test := range map[string]struct {
		signer crypto.Signer
		key    []byte
		as     func([]byte) []byte
	}{
		"RSA, PKCS#1":   {rsaKey, encode("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey)), plain},
		"RSA, PKCS#8":   {rsaKey, pkcs8(rsaKey), plain},
		"Ed25519":       {edKey, pkcs8(edKey), plain},
		"ECDSA, PKCS#8": {ecKey, pkcs8(ecKey), plain},
		"ECDSA, SEC 1":  {ecKey, append(encode("EC PARAMETERS", []byte{6, 5, 43, 129, 4, 0, 34}), encode("EC PRIVATE KEY", sec1)...), plain},
		"text before, as of openssl x509 -text": {ecKey, pkcs8(ecKey), func(text []byte) []byte {
			return append([]byte("Certificate:\n    Data:\n        Version: 3 (0x2)\n"), text...)
		}},
		"lines as on Windows": {ecKey, pkcs8(ecKey), func(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")) }},
		"a byte order mark":   {ecKey, pkcs8(ecKey), func(text []byte) []byte { return append([]byte("\xef\xbb\xbf"), text...) }},
		"key and certificate in each file": {ecKey, pkcs8(ecKey), func(text []byte) []byte {
			other := encodeCerts(newForeign(t, "other", newECKey(t), nil, nil).cert)
			return append(append(other, pkcs8(newECKey(t))...), text...)
		}},
	} {
		t.Run(what, func(t *testing.T) {
			made := newForeign(t, "Acme CA", test.signer, nil, nil)
			ca, err := OpenCA(writeFiles(t, test.as(encodeCerts(made.cert)), test.as(test.key)))
			testkit.Must(t, err)
			dir := filepath.Join(t.TempDir(), "new")
			testkit.Must(t, ca.IssueNode(dir, "n1", nil))
			testkit.Must(t, ca.IssueClient(dir, "c1"))
			node := load(t, dir, "n1")
			if got := node.URIs[0].String(); got != "manykv://prod-1/node/n1" {
				t.Errorf("got %s", got)
			}
			trusted, err := readCerts(filepath.Join(dir, "ca.crt"))
			testkit.Must(t, err)
			testkit.Must(t, verifyChain(node, nil, trusted))
			testkit.Must(t, verifyChain(load(t, dir, "c1"), nil, []*x509.Certificate{made.cert}))
		})
	}
}

func TestIntermediateCA(t *testing.T) {
	root := newForeign(t, "root", newECKey(t), nil, nil)
	upper := newForeign(t, "upper", newECKey(t), root, nil)
	lower := newForeign(t, "lower", newECKey(t), upper, func(c *x509.Certificate) {
		c.MaxPathLenZero = true
		c.NotAfter = time.Now().Add(time.Hour)
	})
	ca, err := OpenCA(lower.write(t, root, upper)) // in any order
	testkit.Must(t, err)
	if !ca.EndsEarly() || !ca.Ends().Equal(lower.cert.NotAfter) {
		t.Errorf("got a CA until %v, want %v", ca.Ends(), lower.cert.NotAfter)
	}
	dir := t.TempDir()
	testkit.Must(t, ca.IssueNode(dir, "n1", nil))
	trusted, err := readCerts(filepath.Join(dir, "ca.crt"))
	testkit.Must(t, err)
	if len(trusted) != 1 || !trusted[0].Equal(lower.cert) {
		t.Errorf("got %d CAs, want only the one that signs", len(trusted))
	}
	// Nodes that know only the root need the intermediates.
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "n1.crt"), filepath.Join(dir, "n1.key"))
	testkit.Must(t, err)
	var intermediates []*x509.Certificate
	for _, der := range pair.Certificate[1:] {
		cert, err := x509.ParseCertificate(der)
		testkit.Must(t, err)
		intermediates = append(intermediates, cert)
	}
	if len(intermediates) != 2 {
		t.Errorf("got %d certificates beside that of the node, want the two intermediate ones", len(intermediates))
	}
	testkit.Must(t, verifyChain(pair.Leaf, intermediates, []*x509.Certificate{root.cert}))
	testkit.Must(t, verifyChain(pair.Leaf, intermediates, trusted))
	if !pair.Leaf.NotAfter.Equal(lower.cert.NotAfter) {
		t.Errorf("got an end at %v, want that of the CA, %v", pair.Leaf.NotAfter, lower.cert.NotAfter)
	}
	// Renewed under the root alone, by the intermediate CA.
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "ca.crt"), encodeCerts(root.cert), 0o644))
	pairs, left, err := ca.Pairs(dir, nil)
	if err != nil || len(left) != 0 || len(pairs) != 1 {
		t.Fatalf("got %v, %v, %v, want n1", pairs, left, err)
	}
	testkit.Must(t, ca.Renew(pairs[0], dir))
}

func TestUnusableCAs(t *testing.T) {
	root := newForeign(t, "root", newECKey(t), nil, func(c *x509.Certificate) { c.MaxPathLenZero = true })
	alone := func(edit func(*x509.Certificate)) CAFiles {
		return newForeign(t, "CA", newECKey(t), nil, edit).write(t)
	}
	short := newForeign(t, "root", newECKey(t), nil, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
	ended := time.Now().Add(-25 * time.Hour)
	pkcs8 := alone(nil)
	text, err := os.ReadFile(pkcs8.Cert)
	testkit.Must(t, err)
	for what, test := range map[string]struct {
		files CAFiles
		words string
	}{
		"path length":             {newForeign(t, "CA", newECKey(t), root, nil).write(t, root), "too many intermediates"},
		"key usage":               {alone(func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageDigitalSignature }), "keyCertSign"},
		"extended key usage":      {alone(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }), "incompatible key usage"},
		"ended":                   {alone(func(c *x509.Certificate) { c.NotAfter = ended }), "expired on " + day(ended)},
		"the CA above it ended":   {newForeign(t, "CA", newECKey(t), short, nil).write(t, short), "expired on"},
		"not begun":               {alone(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }), "is not valid before"},
		"names":                   {alone(func(c *x509.Certificate) { c.PermittedURIDomains = []string{"acme.example"} }), "not permitted"},
		"hosts":                   {alone(func(c *x509.Certificate) { c.ExcludedDNSDomains = []string{"example"} }), "excluded"},
		"encrypted key":           {writeFiles(t, text, []byte(block("ENCRYPTED PRIVATE KEY"))), "tls.key -out"},
		"key encrypted as of old": {writeFiles(t, text, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-128-CBC,00"}, Bytes: []byte("x")})), "openssl pkey -in"},
		"a public key":            {writeFiles(t, text, []byte(block("PUBLIC KEY"))), `no PEM block "PRIVATE KEY", but "PUBLIC KEY"`},
		"no name":                 {CAFiles{Cert: pkcs8.Cert, Key: pkcs8.Key}, "--cluster NAME"},
		"a name that cannot be":   {CAFiles{Cert: pkcs8.Cert, Key: pkcs8.Key, Cluster: "Acme"}, `holds 'A'`},
	} {
		dir := filepath.Join(t.TempDir(), "new")
		ca, err := OpenCA(test.files)
		if err == nil {
			err = ca.IssueNode(dir, "n1", []string{"n1.example"})
		}
		if err == nil || !strings.Contains(err.Error(), test.words) {
			t.Errorf("%s: got %v, want %q", what, err, test.words)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s: something was made", what)
		}
	}
	own := newCA(t)
	if _, err := OpenCA(CAFiles{Dir: own, Cluster: "other"}); err == nil || !strings.Contains(err.Error(), `the CA of cluster "prod-1", not of "other"`) {
		t.Errorf("our CA for another cluster: got %v", err)
	}
}

// An existing ca.crt decides which certificates are trusted: none is issued that this file refuses.
func TestCertificatesStandUnderTheCAsBesideThem(t *testing.T) {
	dir, other := newCA(t), newCA(t)
	ca, err := OpenCA(CAFiles{Dir: other})
	testkit.Must(t, err)
	if err := ca.IssueNode(dir, "n1", nil); err == nil || !strings.Contains(err.Error(), "does not trust the CA") {
		t.Errorf("got %v, want it refused", err)
	}
	overwrite(t, dir, "ca.crt", readAll(t, dir)["ca.crt"]+readAll(t, other)["ca.crt"])
	testkit.Must(t, ca.IssueNode(dir, "n1", nil))
	testkit.Must(t, IssueNode(dir, "n2", nil)) // ca.key fits the first of two
}

func FuzzPEM(f *testing.F) {
	ca := newForeign(f, "CA", newECKey(f), nil, nil)
	files := ca.write(f)
	for _, file := range []string{files.Cert, files.Key} {
		text, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
		f.Add(append([]byte("\uFEFFtext\r\n"), text...))
	}
	for _, kind := range []string{"RSA PRIVATE KEY", "EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY", "CERTIFICATE"} {
		f.Add([]byte(block(kind)))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		certs, err := parseCerts(text)
		if (err == nil) != (len(certs) > 0) {
			t.Fatalf("got %d certificates and %v", len(certs), err)
		}
		keys, err := parseKeys(text)
		if (err == nil) != (len(keys) > 0) {
			t.Fatalf("got %d keys and %v", len(keys), err)
		}
		for _, cert := range certs {
			if id, err := identify(cert); err == nil && cert.URIs[0].String() != id.String() {
				t.Fatalf("got %v of %v", id, cert.URIs[0])
			}
			issuersOf(cert, certs)
			for _, key := range keys {
				fits(key, cert)
			}
		}
	})
}

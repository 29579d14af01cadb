package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/manykv/manykv/internal/textfile"
)

const (
	certBlock = "CERTIFICATE"
	keyBlock  = "PRIVATE KEY"
)

var errEncrypted = errors.New("the key is encrypted")

// readCerts reads the certificates of a file, at least one.
func readCerts(file string) ([]*x509.Certificate, error) { return read(file, parseCerts) }

// readKeys reads the private keys of a file, at least one.
func readKeys(file string) ([]crypto.Signer, error) { return read(file, parseKeys) }

// read reads a file of PEM blocks.
func read[T any](file string, parse func(text []byte) ([]T, error)) ([]T, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	all, err := parse(text)
	switch {
	case errors.Is(err, errEncrypted):
		return nil, fmt.Errorf("pki: %s: %w; decrypt it with: openssl pkey -in %s -out %s", file, err, file, strings.TrimSuffix(file, ".key")+"-plain.key")
	case err != nil:
		return nil, fmt.Errorf("pki: %s: %w", file, err)
	}
	return all, nil
}

// parseCerts parses PEM as tools and people write it: with text before and between the blocks, a
// byte order mark, Windows line endings, and keys among the certificates.
func parseCerts(text []byte) ([]*x509.Certificate, error) {
	return parse(text, certBlock, func(block *pem.Block) (*x509.Certificate, error) {
		if block.Type != certBlock {
			return nil, nil
		}
		return x509.ParseCertificate(block.Bytes)
	})
}

// parseKeys parses private keys, in any of the forms that openssl writes without a password.
func parseKeys(text []byte) ([]crypto.Signer, error) { return parse(text, keyBlock, parseKey) }

// parseKey returns nil for a block that is not a private key.
func parseKey(block *pem.Block) (crypto.Signer, error) {
	var key any
	var err error
	switch {
	case block.Type == "ENCRYPTED "+keyBlock, block.Headers["DEK-Info"] != "":
		return nil, errEncrypted
	case block.Type == keyBlock:
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	case block.Type == "RSA "+keyBlock:
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case block.Type == "EC "+keyBlock:
		key, err = x509.ParseECPrivateKey(block.Bytes)
	default:
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("holds a %T, want an ECDSA, RSA or Ed25519 key", key)
	}
	return signer, nil
}

// parse applies take to the blocks of a PEM file and returns the results, at least one. take
// returns nil for other blocks; the error names the first of them.
func parse[T comparable](text []byte, want string, take func(*pem.Block) (T, error)) (all []T, err error) {
	text = textfile.Decode(text)
	others := ""
	var none T
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch one, err := take(block); {
		case err != nil:
			return nil, err
		case one != none:
			all = append(all, one)
		case others == "":
			others = fmt.Sprintf(", but %q", block.Type)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("holds no PEM block %q%s", want, others)
	}
	return all, nil
}

// fits reports whether a certificate was made for a key.
func fits(key crypto.Signer, cert *x509.Certificate) bool {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(cert.PublicKey)
}

func encodeCerts(certs ...*x509.Certificate) []byte {
	var text []byte
	for _, cert := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: certBlock, Bytes: cert.Raw})...)
	}
	return text
}

func encodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), nil
}

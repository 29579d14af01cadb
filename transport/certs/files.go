package certs

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/textfile"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// debounceTime is how long changed files must stay unchanged before they are used: a file may be
	// written in pieces, and the three files are not replaced at the same moment.
	debounceTime = 50 * time.Millisecond
	// debounceTries limits the wait for that. Files that take longer to write are read at the next
	// check.
	debounceTries = 20
)

// Source is where a Store reads the CA, our certificate and its key, as PEM.
type Source struct {
	CA, Cert, Key string // their names in messages

	read func() (ca, cert, key []byte, err error)
}

// Files returns a Source that reads three files.
func Files(caFile, certFile, keyFile string) Source {
	return Source{CA: caFile, Cert: certFile, Key: keyFile, read: func() (ca, cert, key []byte, err error) {
		ca, caErr := readFile("CA certificate", caFile)
		cert, certErr := readFile("certificate", certFile)
		key, keyErr := readFile("key", keyFile)
		return ca, cert, key, errors.Join(caErr, certErr, keyErr)
	}}
}

func readFile(what, name string) ([]byte, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return text, nil
}

// Memory returns a Source that calls read. A Store treats the results like the contents of files.
func Memory(read func() (ca, cert, key []byte, err error)) Source {
	return Source{CA: "<ca in memory>", Cert: "<cert in memory>", Key: "<key in memory>", read: read}
}

// certFiles holds the contents of the files with our certificate, its key and the CA, as PEM.
type certFiles struct{ ca, cert, key string }

// readCertFiles reads the files in a goroutine, which it abandons when ctx ends: the disk may hang,
// and the process must still be able to exit.
func (s *Store) readCertFiles(ctx context.Context) (certFiles, error) {
	var read certFiles
	err := wait.Until(ctx, func() error {
		ca, cert, key, err := s.source.read()
		read = certFiles{string(textfile.Decode(ca)), string(textfile.Decode(cert)), string(textfile.Decode(key))}
		return err
	})
	if ctx.Err() != nil { // the goroutine may still write to read
		return certFiles{}, context.Cause(ctx)
	}
	return read, err
}

// readSteady reads the files until they equal one of known, or stop changing.
func (s *Store) readSteady(ctx context.Context, known ...certFiles) (certFiles, error) {
	files, err := s.readCertFiles(ctx)
	for range debounceTries {
		if err == nil && slices.Contains(known, files) {
			return files, nil
		}
		if !wait.For(ctx, debounceTime) {
			return certFiles{}, context.Cause(ctx)
		}
		before := files
		files, err = s.readCertFiles(ctx)
		if files == before {
			break
		}
	}
	return files, err
}

// parseCAs returns the certificates in a file. Like x509.CertPool.AppendCertsFromPEM it skips everything else.
func parseCAs(text string) []*x509.Certificate {
	var all []*x509.Certificate
	for rest := []byte(text); ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			return all
		}
		if block.Type != "CERTIFICATE" || len(block.Headers) != 0 {
			continue
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		}
	}
}

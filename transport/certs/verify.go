package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// VerifyError is our reason for refusing the certificate of a peer. It can be found inside the errors of
// crypto/tls and quic-go.
type VerifyError struct{ Err error }

func (e *VerifyError) Error() string { return e.Err.Error() }
func (e *VerifyError) Unwrap() error { return e.Err }

func verifyErrorf(format string, args ...any) error {
	return &VerifyError{Err: fmt.Errorf(format, args...)}
}

// VerifyCaller checks the certificate of the process that dialled us, and returns its identity.
func (c *Credentials) VerifyCaller(state tls.ConnectionState) (Identity, error) {
	return c.verify(state, x509.ExtKeyUsageClientAuth)
}

// verifyNode checks the certificate of the node that we dialled. An empty name stands for any node.
func (c *Credentials) verifyNode(state tls.ConnectionState, name string) error {
	id, err := c.verify(state, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return err
	}
	if id.Role != RoleNode {
		return verifyErrorf("certificate of the server is for %s %q, want a node", id.Role, id.Name)
	}
	if name != "" && id.Name != name {
		return verifyErrorf("certificate of the server is for node %q, want %q", id.Name, name)
	}
	return nil
}

// Trusts reports whether one of our CAs has signed a chain, even if the chain has expired since.
func (c *Credentials) Trusts(chain []*x509.Certificate, usage x509.ExtKeyUsage) bool {
	_, err := c.everValid(chain, usage)
	return err == nil
}

// RecheckCaller returns an error if none of our CAs vouches any more for a caller that a handshake has accepted.
// Expiry alone is no error. The check takes a tenth of a millisecond, so it is skipped until a CA has been removed.
func (s *Store) RecheckCaller(chain []*x509.Certificate) error {
	if !s.removedCA.Load() {
		return nil
	}
	creds := s.Current()
	if creds.verifyChain(chain, x509.ExtKeyUsageClientAuth) == nil {
		return nil
	}
	_, err := creds.everValid(chain, x509.ExtKeyUsageClientAuth)
	return err
}

func (c *Credentials) verify(state tls.ConnectionState, usage x509.ExtKeyUsage) (Identity, error) {
	chain := state.PeerCertificates
	if len(chain) == 0 {
		return Identity{}, verifyErrorf("peer sent no certificate")
	}
	if !slices.ContainsFunc(state.VerifiedChains, c.endsAtOurCA) { // else crypto/tls has checked the signatures
		if err := c.verifyChain(chain, usage); err != nil {
			return Identity{}, verifyErrorf("certificate of %q: %w", chain[0].Subject.CommonName, err)
		}
	}
	id, err := Identify(chain)
	if err != nil {
		return Identity{}, verifyErrorf("certificate of %q: %v", chain[0].Subject.CommonName, err)
	}
	if id.Cluster != c.self.Cluster {
		return Identity{}, verifyErrorf("certificate of %s %s is for cluster %q, want %q",
			id.Role, id.Name, id.Cluster, c.self.Cluster)
	}
	return id, nil
}

func (c *Credentials) endsAtOurCA(chain []*x509.Certificate) bool {
	return slices.ContainsFunc(c.cas, chain[len(chain)-1].Equal)
}

func (c *Credentials) verifyChain(chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	_, err := c.paths(chain, usage, time.Now())
	return err
}

// paths returns the chains from a certificate to our CAs that are valid at a time, at least one.
func (c *Credentials) paths(chain []*x509.Certificate, usage x509.ExtKeyUsage, at time.Time) ([][]*x509.Certificate, error) {
	return chain[0].Verify(x509.VerifyOptions{
		Roots:         c.ca,
		Intermediates: poolOf(chain[1:]),
		KeyUsages:     []x509.ExtKeyUsage{usage},
		CurrentTime:   at,
	})
}

// everValid returns the chains that were valid at any time, because expiry is no reason to end an
// existing connection. If the certificates of a chain were ever valid together, they were when the
// newest of them became valid.
func (c *Credentials) everValid(chain []*x509.Certificate, usage x509.ExtKeyUsage) (all [][]*x509.Certificate, err error) {
	all, err = c.paths(chain, usage, chain[0].NotBefore)
	for _, cert := range append(chain[1:len(chain):len(chain)], c.cas...) {
		if paths, pathErr := c.paths(chain, usage, cert.NotBefore); pathErr == nil {
			all, err = append(all, paths...), nil
		}
	}
	return all, err
}

package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

// A new CA should be trusted everywhere before it signs certificates. Some tools instead replace
// the CA and certificates in one step, in files that processes receive minutes apart, as from a
// Kubernetes Secret. To bridge that time, a process with the new files still trusts the old CA, and
// presents its previous certificate to peers that do not trust the new one.

// overlapTime is how long that lasts. Kubernetes refreshes files within two minutes, and processes
// check them every minute.
const overlapTime = 5 * time.Minute

// protoPrevious in a dialler's list of protocols asks the server for its previous certificate. It
// is never negotiated.
const protoPrevious = "manykv-previous-certificate"

// overlap is what credentials keep of their predecessors.
type overlap struct {
	previous *Credentials
	current  *Credentials // the new credentials, without the old CAs
	ends     time.Time
}

// succeeding returns the credentials to use after old. They have an overlap if peers that still
// have the old files do not trust the new certificate.
func (c *Credentials) succeeding(old *Credentials, now time.Time) *Credentials {
	previous, ends := old, now.Add(overlapTime)
	if old.overlap != nil {
		previous = old.overlap.current
	}
	if old.overlap != nil && c.files.ca == old.files.ca { // only our certificate has changed again
		previous, ends = old.overlap.previous, old.overlap.ends
	} else if previous.Trusts(c.chain, x509.ExtKeyUsageClientAuth) {
		return c
	}
	if previous.Usable(now) != nil {
		return c
	}
	both := *c
	both.overlap = &overlap{previous: previous, current: c, ends: ends}
	both.cas = slices.Clone(c.cas)
	for _, ca := range previous.cas {
		if !slices.ContainsFunc(c.cas, ca.Equal) {
			both.cas = append(both.cas, ca)
		}
	}
	both.ca = poolOf(both.cas)
	return &both
}

// endOverlaps ends each overlap when its time is over, until ctx ends. It has its own goroutine and reads no
// file: the old CA must not stay trusted because a disk hangs.
func (s *Store) endOverlaps(ctx context.Context) {
	for {
		creds := s.Current()
		var over <-chan time.Time
		if creds.overlap != nil {
			over = time.After(time.Until(creds.overlap.ends))
		}
		select {
		case <-over:
			s.EndOverlap(creds)
		case <-s.replaced:
		case <-ctx.Done():
			return
		}
	}
}

// EndOverlap stops trusting the old CAs of creds, which must have an overlap. It does nothing if creds are no longer
// the current credentials.
func (s *Store) EndOverlap(creds *Credentials) {
	if s.current.CompareAndSwap(creds, creds.overlap.current) {
		s.distrust(creds.overlap.current)
	}
}

// HasOverlap reports whether the credentials still trust the previous CA, and can present the previous certificate.
func (c *Credentials) HasOverlap() bool { return c.overlap != nil }

// IsForOldFiles reports whether the credentials are a result of ForOldFiles.
func (c *Credentials) IsForOldFiles() bool { return c.older }

// ForHello returns the credentials with which to answer a dialler: the previous ones if it asks for them.
func (c *Credentials) ForHello(hello *tls.ClientHelloInfo) *Credentials {
	if slices.Contains(hello.SupportedProtos, protoPrevious) {
		return c.ForOldFiles()
	}
	return c
}

// ForOldFiles returns the credentials for a peer that may still have its old files.
func (c *Credentials) ForOldFiles() *Credentials {
	older := *c
	older.older = true
	if o := c.overlap; o != nil && o.previous.Usable(time.Now()) == nil {
		older.Cert = o.previous.Cert
		older.chain = o.previous.chain
		older.own = o.previous.own
		older.issuer = o.previous.issuer
	}
	return &older
}

// ForPeer returns the credentials for another connection to a peer that has presented this
// certificate.
func (c *Credentials) ForPeer(presented []*x509.Certificate) *Credentials {
	if c.overlap == nil || c.overlap.current.Trusts(presented, x509.ExtKeyUsageServerAuth) {
		return c
	}
	return c.ForOldFiles()
}

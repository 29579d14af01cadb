package transport

import (
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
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
	previous *credentials
	current  *credentials // the new credentials, without the old CAs
	ends     time.Time
}

// succeeding returns the credentials to use after old. They have an overlap if peers that still
// have the old files do not trust the new certificate.
func (c *credentials) succeeding(old *credentials, now time.Time) *credentials {
	previous, ends := old, now.Add(overlapTime)
	if old.overlap != nil {
		previous = old.overlap.current
	}
	if old.overlap != nil && c.files.ca == old.files.ca { // only our certificate has changed again
		previous, ends = old.overlap.previous, old.overlap.ends
	} else if _, err := previous.everValid(c.chain, x509.ExtKeyUsageClientAuth); err == nil {
		return c
	}
	if previous.usable(now) != nil {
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

// endOverlap waits until the overlap of our credentials is over, and closes connections to peers
// that still use their old certificates. It does not depend on any file: the old CA must not stay
// trusted because a disk hangs.
func (t *Transport) endOverlap(of *credentials) {
	if wait.For(t.ctx, time.Until(of.overlap.ends)) {
		t.forgetOldCA(of)
	}
}

func (t *Transport) forgetOldCA(of *credentials) {
	if t.creds.CompareAndSwap(of, of.overlap.current) {
		t.dropUntrusted(of.overlap.current)
	}
}

func poolOf(cas []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	return pool
}

// forOldFiles returns the credentials for a peer that may still have its old files.
func (c *credentials) forOldFiles() *credentials {
	older := *c
	older.older = true
	if o := c.overlap; o != nil && o.previous.usable(time.Now()) == nil {
		older.cert, older.chain, older.own, older.issuer = o.previous.cert, o.previous.chain, o.previous.own, o.previous.issuer
	}
	return &older
}

// forPeer returns the credentials for another connection to a peer that has presented this
// certificate.
func (c *credentials) forPeer(presented []*x509.Certificate) *credentials {
	if c.overlap == nil {
		return c
	}
	if _, err := c.overlap.current.everValid(presented, x509.ExtKeyUsageServerAuth); err == nil {
		return c
	}
	return c.forOldFiles()
}

// alternative returns credentials with which a handshake may succeed after it has failed with used,
// or nil if there are none.
func (t *Transport) alternative(used *credentials, failure error) *credentials {
	switch {
	case used.older:
		return nil
	case t.renewedSince(used):
		return t.creds.Load()
	case unknownCA(failure, used):
		return used.forOldFiles()
	default:
		return nil
	}
}

// unknownCA reports whether one side does not know the CA of the other side's certificate, and an
// older certificate may help.
func unknownCA(failure error, used *credentials) bool {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](failure); ok {
		return true
	}
	alert, ok := alertOf(failure)
	return ok && used.overlap != nil && (alert == alertUnknownCA || alert == alertCertificateRequired) // the latter if we have none of its CAs
}

// credsFor returns the credentials for a new connection. A bulk link only notices that its peer
// refuses them when it is needed, so it uses those of the calls to the same peer.
func (t *Transport) credsFor(l *link) *credentials {
	creds := t.creds.Load()
	if l.purpose != forBulk || creds.overlap == nil {
		return creds
	}
	if conn := t.connTo(forCalls, l.name); conn != nil {
		return creds.forPeer(conn.session.TLS().PeerCertificates)
	}
	return creds
}

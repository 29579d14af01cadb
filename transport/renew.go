package transport

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/signal"
	"github.com/manykv/manykv/transport/expiry"
)

const (
	// checkEvery is how often the certificate files are checked. checkSoon is used while our
	// certificate is not valid or the files were refused, since somebody is probably fixing that.
	checkEvery = time.Minute
	checkSoon  = time.Second
	// checksPerLifetime is how often they are checked during the lifetime of a certificate, if that is more
	// often: some certificates are valid for only minutes. minCheckInterval is the minimum interval.
	checksPerLifetime = 60
	minCheckInterval  = 100 * time.Millisecond
	// remindEvery is how often the log repeats that files are refused, or that a certificate has
	// expired.
	remindEvery = time.Hour
)

// renewal is the state kept between two checks of the files.
type renewal struct {
	hurry signal.Flag // 1 slot: check now

	mu        sync.Mutex // held during a check
	seen      certFiles  // the files that were last refused
	refused   string     // why they were refused; "" if they were not
	refusedAt time.Time  // when the refusal was logged
	told      [2]warned  // for our certificate, and for that of its CA
}

// warned is the last warning about a certificate.
type warned struct {
	until  time.Time // when the certificate expires
	before time.Duration
	at     time.Time
}

// Certificate returns the validity of our certificate, and that of the CA that vouches for it.
func (t *Transport) Certificate() (own, ca Validity) {
	creds := t.creds.Load()
	return creds.own, creds.issuer
}

// Usable returns ErrExpired, with the reason, if our certificate is not currently valid. A
// transport that accepts connections opens nevertheless, and uses the next certificate as soon as
// it exists.
func (t *Transport) Usable() error { return t.creds.Load().usable(time.Now()) }

// Renew checks the certificate files now, which otherwise happens within a minute, and uses changed
// ones for new connections. If the files are refused, it returns the reason, and the previous ones
// stay in use.
func (t *Transport) Renew() error {
	if err := t.checkFiles(); err != nil {
		return fmt.Errorf("transport: %w", err)
	}
	return nil
}

// watchFiles renews our certificate when its files change, and warns before it expires.
func (t *Transport) watchFiles() {
	for {
		t.warn(time.Now())
		select {
		case <-time.After(t.untilCheck()):
		case <-t.renewal.hurry:
		case <-t.ctx.Done():
			return
		}
		_ = t.checkFiles() // checkFiles has logged the error
	}
}

func (t *Transport) untilCheck() time.Duration {
	t.renewal.mu.Lock()
	refused := t.renewal.refused != ""
	t.renewal.mu.Unlock()
	creds := t.creds.Load()
	every := min(checkEvery, creds.own.Until.Sub(creds.own.From)/checksPerLifetime)
	if left := time.Until(creds.own.Until); left > 0 {
		every = min(every, left)
	}
	if refused || creds.usable(time.Now()) != nil {
		every = min(every, checkSoon)
	}
	return max(every, minCheckInterval)
}

// renewedSince checks the files after a handshake with used has failed, and reports whether another
// handshake may succeed.
func (t *Transport) renewedSince(used *credentials) bool {
	if t.creds.Load() == used {
		_ = t.checkFiles() // checkFiles has logged the error
	}
	return t.creds.Load() != used
}

// checkFiles reads the certificate files and uses them if they are new and valid.
func (t *Transport) checkFiles() error {
	r := &t.renewal
	r.mu.Lock()
	defer r.mu.Unlock()
	old := t.creds.Load()
	files, err := t.cfg.readSteady(t.ctx, old.files, r.seen)
	if t.ctx.Err() != nil {
		return ErrClosed
	}
	if err == nil && files == old.files {
		r.refused = ""
		return nil
	}
	var next *credentials
	if err == nil {
		next, err = t.cfg.successor(old, files, time.Now())
	}
	if next != nil {
		t.use(old, next)
	}
	if err == nil {
		r.refused = ""
		return nil
	}
	r.seen = files
	if now := time.Now(); err.Error() != r.refused || now.Sub(r.refusedAt) >= remindEvery {
		t.cfg.Logger.Warn("changed certificate files rejected; still using the previous ones", "reason", err)
		r.refused, r.refusedAt = err.Error(), now
	}
	return err
}

// successor returns the credentials in changed files. With an error it returns nil, or the old
// certificate with the new CAs: peers may have certificates of a new CA while our own file is
// wrong.
func (c *Config) successor(old *credentials, files certFiles, now time.Time) (*credentials, error) {
	next, err := c.parseCredentials(files)
	if err == nil && next.self != old.self {
		err = fmt.Errorf("certificate %s is for %s, want %s", c.CertFile, next.self, old.self)
	}
	if err == nil {
		err = next.usable(now)
	}
	if err == nil {
		return next, nil
	}
	if files.ca == old.files.ca {
		return nil, err
	}
	kept, keptErr := c.parseCredentials(certFiles{ca: files.ca, cert: old.files.cert, key: old.files.key})
	if keptErr != nil || kept.usable(now) != nil {
		return nil, err
	}
	return kept, err
}

// use switches to other credentials for new connections.
func (t *Transport) use(old, next *credentials) {
	next = next.succeeding(old, time.Now())
	t.creds.Store(next)
	t.cfg.Logger.Info("certificates renewed", "identity", next.self.String(), "until", next.own.Until, "ca_until", next.issuer.Until,
		"cas", len(next.cas))
	if next.overlap != nil {
		t.cfg.Logger.Warn("CA replaced in one step: the old one stays trusted for a while", "until", next.overlap.ends)
		t.goUnlessClosed(func() { t.endOverlap(next) })
	}
	for _, ca := range old.cas {
		if !slices.ContainsFunc(next.cas, ca.Equal) {
			t.dropUntrusted(next)
			return
		}
	}
}

// warn logs that our certificate, or that of its CA, expires soon: once at each stage of package
// expiry, and every remindEvery after it has expired.
func (t *Transport) warn(now time.Time) {
	creds := t.creds.Load()
	r := &t.renewal
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, v := range []Validity{creds.own, creds.issuer} {
		before, due := expiry.Warning(v.From, v.Until, now)
		if !due {
			continue
		}
		last := r.told[i]
		if last.until.Equal(v.Until) && last.before == before && (before > 0 || now.Sub(last.at) < remindEvery) {
			continue
		}
		r.told[i] = warned{until: v.Until, before: before, at: now}
		what, file := "certificate", t.cfg.CertFile
		if i == 1 {
			what, file = "CA certificate", t.cfg.CAFile
		}
		if before == 0 {
			t.cfg.Logger.Error(what+" expired: new connections fail until it is replaced", "file", file, "identity", creds.self.String(), "until", v.Until)
			continue
		}
		t.cfg.Logger.Warn(what+" expires soon: replace it", "file", file, "identity", creds.self.String(), "until", v.Until,
			"days", int(v.Until.Sub(now).Hours()/24))
	}
}

// openCredentials reads the first credentials. A transport that only dials needs a valid
// certificate, because nobody would notice that it waits for one.
func (c *Config) openCredentials() (*credentials, error) {
	files, err := c.readCertFiles(context.Background())
	if err != nil {
		return nil, err
	}
	creds, err := c.parseCredentials(files)
	if err != nil {
		return nil, err
	}
	if c.Accept && creds.self.Role != RoleNode {
		return nil, fmt.Errorf("certificate %s is for %s, want a node: only nodes accept connections", c.CertFile, creds.self)
	}
	if err := creds.usable(time.Now()); err != nil && !c.Accept {
		return nil, fmt.Errorf("%w; replace %s and %s by a new certificate and key", err, c.CertFile, c.KeyFile)
	}
	return creds, nil
}

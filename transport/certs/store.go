package certs

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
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

// Store holds the current credentials of a process, and replaces them when their files change.
type Store struct {
	source     Source
	log        *slog.Logger
	onDistrust func(*Credentials)

	current   atomic.Pointer[Credentials]
	removedCA atomic.Bool // set once any CA has been removed
	checkNow  wait.Flag   // wakes watchFiles
	replaced  wait.Flag   // wakes endOverlaps

	mu           wait.Mutex // held during a check of the files
	refusedFiles certFiles  // the files that were last refused
	refused      string     // why they were refused; "" if the last check refused nothing
	refusedAt    time.Time  // when the refusal was logged
	warnings     [2]warning // the last one about our certificate, and the last one about that of its CA
}

// Load reads the first credentials. It accepts a certificate that has expired: see Credentials.Usable.
//
// Whenever a CA has been removed, the store calls onDistrust with the credentials that are in use from then on.
// onDistrust must not call Renew.
func Load(source Source, log *slog.Logger, onDistrust func(*Credentials)) (*Store, error) {
	s := &Store{
		source: source, log: log, onDistrust: onDistrust,
		checkNow: wait.NewFlag(), replaced: wait.NewFlag(),
	}
	files, err := s.readCertFiles(context.Background())
	if err != nil {
		return nil, err
	}
	creds, err := s.parseCredentials(files)
	if err != nil {
		return nil, err
	}
	s.current.Store(creds)
	return s, nil
}

// Current returns the credentials for new connections.
func (s *Store) Current() *Credentials { return s.current.Load() }

// Run renews the credentials when their files change, warns before they expire, and ends overlaps, until ctx ends.
func (s *Store) Run(ctx context.Context) {
	var overlaps sync.WaitGroup
	overlaps.Go(func() { s.endOverlaps(ctx) })
	s.watchFiles(ctx)
	overlaps.Wait()
}

// CheckSoon makes Run check the files now. It does not wait for that.
func (s *Store) CheckSoon() { s.checkNow.Raise() }

func (s *Store) watchFiles(ctx context.Context) {
	for {
		s.warn(time.Now())
		select {
		case <-time.After(s.untilCheck()):
		case <-s.checkNow:
		case <-ctx.Done():
			return
		}
		_ = s.check(ctx) // check has logged the error
	}
}

// untilCheck returns the time until the next check of the files.
func (s *Store) untilCheck() time.Duration {
	s.mu.Lock()
	refused := s.refused != ""
	s.mu.Unlock()
	creds := s.Current()
	every := min(checkEvery, creds.own.Until.Sub(creds.own.From)/checksPerLifetime)
	if left := time.Until(creds.own.Until); left > 0 {
		every = min(every, left)
	}
	if refused || creds.Usable(time.Now()) != nil {
		every = min(every, checkSoon)
	}
	return max(every, minCheckInterval)
}

// RenewedSince checks the files after a handshake with used has failed, and reports whether another
// handshake may succeed.
func (s *Store) RenewedSince(ctx context.Context, used *Credentials) bool {
	if s.Current() == used {
		_ = s.check(ctx) // check has logged the error
	}
	return s.Current() != used
}

// Renew reads the files, and uses them if they are new and valid. If it refuses them, it logs and returns the reason.
// If ctx ends, it returns the cause. It also logs that the files are unchanged, because the caller expects new ones,
// which may have been copied to the wrong place.
func (s *Store) Renew(ctx context.Context) error {
	before := s.Current()
	err := s.check(ctx)
	if err == nil && s.Current().files == before.files {
		s.log.Info("certificate files unchanged", "file", s.source.Cert, "until", before.own.Until,
			"ca_file", s.source.CA, "ca_until", before.issuer.Until)
	}
	return err
}

// check is Renew for automatic checks, which are silent about unchanged files.
func (s *Store) check(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.Current()
	files, err := s.readSteady(ctx, old.files, s.refusedFiles)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err == nil && files == old.files {
		s.refused = ""
		return nil
	}
	var next *Credentials
	if err == nil {
		next, err = s.successor(old, files, time.Now())
	}
	if next != nil {
		s.Replace(old, next)
	}
	if err == nil {
		s.refused = ""
		return nil
	}
	s.refusedFiles = files
	if now := time.Now(); err.Error() != s.refused || now.Sub(s.refusedAt) >= remindEvery {
		s.log.Warn("changed certificate files rejected; still using the previous ones", "reason", err)
		s.refused, s.refusedAt = err.Error(), now
	}
	return err
}

// successor returns the credentials in changed files. With an error it returns nil, or the old
// certificate with the new CAs: peers may have certificates of a new CA while our own file is
// wrong.
func (s *Store) successor(old *Credentials, files certFiles, now time.Time) (*Credentials, error) {
	next, err := s.parseCredentials(files)
	if err == nil && next.self != old.self {
		err = fmt.Errorf("certificate %s is for %s, want %s", s.source.Cert, next.self, old.self)
	}
	if err == nil {
		err = next.Usable(now)
	}
	if err == nil {
		return next, nil
	}
	if files.ca == old.files.ca {
		return nil, err
	}
	kept, keptErr := s.parseCredentials(certFiles{ca: files.ca, cert: old.files.cert, key: old.files.key})
	if keptErr != nil || kept.Usable(now) != nil {
		return nil, err
	}
	return kept, err
}

// Replace switches from old to next for new connections, with an overlap if next needs one.
func (s *Store) Replace(old, next *Credentials) {
	next = next.succeeding(old, time.Now())
	s.current.Store(next)
	s.replaced.Raise()
	s.log.Info("certificates renewed", "identity", next.self.String(), "until", next.own.Until, "ca_until", next.issuer.Until,
		"cas", len(next.cas), "file", s.source.Cert)
	if next.overlap != nil {
		s.log.Warn("CA replaced in one step: the old one stays trusted for a while", "until", next.overlap.ends)
	}
	for _, ca := range old.cas {
		if !slices.ContainsFunc(next.cas, ca.Equal) {
			s.distrust(next)
			return
		}
	}
}

// distrust reports that the new credentials lack a CA that was trusted until now.
func (s *Store) distrust(creds *Credentials) {
	s.removedCA.Store(true)
	s.onDistrust(creds)
}

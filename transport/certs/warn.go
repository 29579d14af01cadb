package certs

import "time"

// warning is the last warning about a certificate.
type warning struct {
	until  time.Time     // when the certificate expires
	before time.Duration // the stage: see Warning
	at     time.Time     // when it was logged
}

// warn logs that our certificate, or that of its CA, expires soon: once at each stage of
// Warning, and every remindEvery after it has expired.
func (s *Store) warn(now time.Time) {
	creds := s.Current()
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, v := range []Validity{creds.own, creds.issuer} {
		before, due := Warning(v, now)
		if !due {
			continue
		}
		last := s.warnings[i]
		if last.until.Equal(v.Until) && last.before == before && (before > 0 || now.Sub(last.at) < remindEvery) {
			continue
		}
		s.warnings[i] = warning{until: v.Until, before: before, at: now}
		what, file := "certificate", s.source.Cert
		if i == 1 {
			what, file = "CA certificate", s.source.CA
		}
		if before == 0 {
			s.log.Error(what+" expired: new connections fail until it is replaced", "file", file, "identity", creds.self.String(), "until", v.Until)
			continue
		}
		s.log.Warn(what+" expires soon: replace it", "file", file, "identity", creds.self.String(), "until", v.Until,
			"days", int(v.Until.Sub(now).Hours()/24))
	}
}

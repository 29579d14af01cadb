package certs

import (
	"crypto/x509"
	"time"
)

// Day is 24 hours.
const Day = 24 * time.Hour

// warningStages are the times before a certificate's expiry at which to warn, last one first.
var warningStages = []time.Duration{0, Day, 7 * Day, 30 * Day}

// Validity is the period in which a certificate is valid.
type Validity struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// EndsSoon reports whether a certificate has expired, or should be replaced soon: within 30 days
// or, if it is valid for 90 days or less in total, within 7 days or 1 day.
func (v Validity) EndsSoon(now time.Time) bool {
	_, due := Warning(v, now)
	return due
}

// Warning returns the last stage that a certificate has reached: 30, 7 or 1 days before its expiry,
// or 0 when it has expired. It skips stages of a third of the certificate's lifetime or more,
// because programs renew certificates when a third is left.
func Warning(v Validity, now time.Time) (before time.Duration, due bool) {
	for _, before := range warningStages {
		if 3*before < v.Until.Sub(v.From) && !now.Before(v.Until.Add(-before)) {
			return before, true
		}
	}
	return 0, false
}

// commonValidity returns the period in which all certificates of a chain are valid.
func commonValidity(chain []*x509.Certificate) Validity {
	v := Validity{From: chain[0].NotBefore, Until: chain[0].NotAfter}
	for _, cert := range chain[1:] {
		if cert.NotBefore.After(v.From) {
			v.From = cert.NotBefore
		}
		if cert.NotAfter.Before(v.Until) {
			v.Until = cert.NotAfter
		}
	}
	return v
}

// longestValidity returns when everything above a certificate is valid, on the path that is valid
// longest.
func longestValidity(paths [][]*x509.Certificate) Validity {
	var longest Validity
	for _, path := range paths {
		above := path[1:]
		if len(above) == 0 {
			above = path // the certificate is itself a CA
		}
		if v := commonValidity(above); v.Until.After(longest.Until) {
			longest = v
		}
	}
	return longest
}

package certs

import (
	"testing"
	"time"
)

func TestShortLivedCertificatesAreWarnedAboutLater(t *testing.T) {
	now := time.Now()
	for _, test := range []struct {
		life, left time.Duration
		want       bool
	}{
		{year, 31 * 24 * time.Hour, false},
		{year, 30 * 24 * time.Hour, true},
		{90 * 24 * time.Hour, 30 * 24 * time.Hour, false}, // renewed about now
		{90 * 24 * time.Hour, 7 * 24 * time.Hour, true},
		{24 * time.Hour, time.Minute, false},
		{24 * time.Hour, 0, true},
		{time.Minute, -time.Hour, true},
	} {
		v := Validity{From: now.Add(test.left - test.life), Until: now.Add(test.left)}
		if got := v.EndsSoon(now); got != test.want {
			t.Errorf("a life of %s with %s left: got %t, want %t", test.life, test.left, got, test.want)
		}
	}
}

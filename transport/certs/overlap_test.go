package certs

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

// TestOverlapEnds: the overlap ends with the operator's next step, or when its time is over.
func TestOverlapEnds(t *testing.T) {
	t.Parallel()
	old := newCA(t, "old")
	next := newCA(t, "next")
	third := newCA(t, "third")
	node := certtest.NewFiles(t, nodeN1)
	now := time.Now()
	later := now.Add(time.Minute)
	issued := func(from *certtest.CA, trusted ...*certtest.CA) *Credentials {
		t.Helper()
		node.Put(node.Issue(from, time.Hour), trusted...)
		return load(t, node, io.Discard).Current()
	}
	first := issued(old, old)
	replaced := issued(next, next).succeeding(first, now)
	for _, c := range []struct {
		name    string
		creds   *Credentials
		after   *Credentials
		trusted int
		ends    time.Time // zero: no overlap
	}{
		{"one step", issued(next, next), first, 2, later.Add(overlapTime)},
		{"another certificate", issued(next, next), replaced, 2, now.Add(overlapTime)},
		{"a third CA", issued(third, third), replaced, 2, later.Add(overlapTime)},
		{"the new CA is introduced", issued(old, old, next), first, 2, time.Time{}},
		{"it signs", issued(next, old, next), issued(old, old, next), 2, time.Time{}},
		{"the old one is removed", issued(next, next), issued(next, old, next), 1, time.Time{}},
		{"it is removed soon after one step", issued(next, next), issued(next, old, next).succeeding(first, now), 1, time.Time{}},
	} {
		got := c.creds.succeeding(c.after, later)
		var ends time.Time
		if got.overlap != nil {
			ends = got.overlap.ends
		}
		if len(got.cas) != c.trusted || !ends.Equal(c.ends) {
			t.Errorf("%s: trusts %d CAs until %v, want %d until %v", c.name, len(got.cas), ends, c.trusted, c.ends)
		}
	}
}

func TestOldCAIsDistrustedWhenTheOverlapIsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old, next := newCA(t, "old"), newCA(t, "next")
		node := certtest.NewFiles(t, nodeN1)
		node.Put(node.Issue(old, time.Hour), old)
		store := load(t, node, io.Discard)
		distrusted := make(chan *Credentials, 1)
		store.onDistrust = func(creds *Credentials) { distrusted <- creds }
		run(t, store)
		synctest.Wait()
		node.Put(node.Issue(next, time.Hour), next)
		testkit.Must(t, store.Renew(t.Context()))
		renewed := time.Now()
		creds := <-distrusted
		if took := time.Since(renewed); took != overlapTime {
			t.Errorf("the old CA stayed trusted for %v, want %v", took, overlapTime)
		}
		if creds != store.Current() || creds.HasOverlap() || len(creds.cas) != 1 {
			t.Errorf("the owner is told to trust %d CAs, want only the new one", len(creds.cas))
		}
	})
}

package backup

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/internal/testkit"
)

// newServerSite returns a site whose encrypted archive is on the S3 server at an address, and that archive with its
// private key.
func newServerSite(t *testing.T, address string) (*site, *Place) {
	awsEnvironment(t, "http://"+address)
	s := newSite(t)
	s.dir = "s3://backups/prod/"
	key, err := age.GenerateX25519Identity()
	testkit.Must(t, err)
	s.keys = []string{key.Recipient().String()}
	opened := place(t, s.dir)
	t.Cleanup(opened.Close)
	opened.identities = []age.Identity{key}
	return s, opened
}

// change overwrites, adds and deletes keys, and notes the result under a moment.
func (s *site) change(states map[time.Time]map[string]string) time.Time {
	round := len(states)
	for i := range 20 {
		s.set(fmt.Sprint("overwritten", i), fmt.Sprint(rand.Int64()), fmt.Sprint("added", round, "-", i), "v")
	}
	testkit.Must(s.t, s.bucket.Delete(s.t.Context(), fmt.Sprint("added", round-1, "-0")))
	moment := s.moment()
	states[moment] = contentOf(s.t, s.client, "b")
	return moment
}

func (s *site) expectAll(from *Place, states map[time.Time]map[string]string) {
	s.t.Helper()
	testkit.Must(s.t, verifyArchive(s.t, from))
	for at, want := range states {
		if got, err := s.restore(from, at); err != nil || !maps.Equal(got, want) {
			s.t.Errorf("at %v: got %q, %v, want %q", at, got, err, want)
		}
	}
}

func TestServerKeepsAnArchiveThroughFailures(t *testing.T) {
	if *server == "" {
		t.Skip("needs -args -s3server")
	}
	address, outage := startServer(t)
	line := startFlaky(t, address, func() int64 { // the server takes one request on each connection
		if rand.IntN(12) == 0 {
			return 1 + rand.Int64N(300) // in a request, or in the response to one that has taken effect
		}
		return math.MaxInt64
	})
	s, opened := newServerSite(t, line.Addr().String())
	s.options.Interval = 250 * time.Millisecond
	states := make(map[time.Time]map[string]string)
	s.options.maxDelay = 8 * time.Second
	stop := s.follow()
	first := s.change(states)

	outage(func() {
		s.change(states)
		time.Sleep(18 * time.Second) // longer than a request is retried
		s.change(states)
	})
	s.await(s.change(states))
	if !strings.Contains(s.said(), "will keep trying") {
		t.Error("the backup process has not reported the outage")
	}
	stop()
	s.change(states)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 2)
	for range 2 {
		go func() { ended <- s.run(ctx) }()
	}
	select {
	case err := <-ended:
		wantError(t, err, ErrTwoFollowers, "it has written")
	case <-time.After(testkit.Limit):
		t.Fatal("two backup processes have not collided")
	}
	periods := s.await(s.change(states))
	cancel()
	testkit.Must(t, <-ended)
	if len(periods) != 1 || line.cuts.Load() < 10 {
		t.Errorf("got the periods %v and %d cut connections, want one period despite at least 10", periods, line.cuts.Load())
	}
	s.expectAll(opened, states)
	_, err := s.restore(place(t, s.dir), first)
	wantError(t, err, ErrEncrypted, s.dir)

	s.options.KeepFor = 8 * time.Second
	stop = s.follow()
	testkit.Await(t, "the first base is deleted", func() bool {
		s.change(states)
		a, err := opened.Archive(t.Context())
		testkit.Must(t, err)
		oldest, _ := parseArchiveName(a.names[0])
		return oldest > 10 // the first base belongs to one of the first segments
	})
	last := s.change(states)
	s.await(last)
	stop()
	since := s.await(last)[0].From
	maps.DeleteFunc(states, func(at time.Time, _ map[string]string) bool { return at.Before(since) })
	if len(states) < 2 {
		t.Errorf("only %d of the moments are after %v, want those of %v", len(states), since, s.options.KeepFor)
	}
	s.expectAll(opened, states)
	_, err = s.restore(opened, first)
	wantError(t, err, ErrNoMoment, "before the earliest moment")
	t.Logf("%d connections were cut", line.cuts.Load())
}

func TestServerHasAWriteWithinTenSeconds(t *testing.T) {
	if *server == "" {
		t.Skip("needs -args -s3server")
	}
	const promised, writes, pace = 10 * time.Second, 100, 150 * time.Millisecond
	address, _ := startServer(t)
	s, opened := newServerSite(t, address)
	s.options.Interval = DefaultInterval
	stop := s.follow()
	var acknowledged []time.Time
	var delays []time.Duration
	for ; len(delays) < writes; time.Sleep(pace) {
		if len(acknowledged) < writes {
			s.set(fmt.Sprint(len(acknowledged)), "v")
			acknowledged = append(acknowledged, time.Now())
		}
		latest, err := s.restore(opened, time.Time{})
		testkit.Must(t, err)
		for latest[fmt.Sprint(len(delays))] != "" {
			delays = append(delays, time.Since(acknowledged[len(delays)]))
		}
		if n := len(delays); n < len(acknowledged) && time.Since(acknowledged[n]) > 3*promised {
			t.Fatalf("write %d has not arrived after %v", n, 3*promised)
		}
	}
	stop()
	slices.Sort(delays)
	t.Logf("from a write until a restore has returned it: median %v, longest %v", delays[writes/2], delays[writes-1])
	if delays[writes-1] > promised {
		t.Errorf("a write took %v, want at most %v", delays[writes-1], promised)
	}
}

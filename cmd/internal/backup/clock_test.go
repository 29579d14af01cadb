package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestWhichClockWinsAVote(t *testing.T) {
	const archiveEnd = -time.Minute
	for name, c := range map[string]struct {
		aheadMillis []time.Duration // the error of this machine's clock, and then of the nodes'
		want        int
	}{
		"no node reports its time":    {[]time.Duration{5000}, 0},
		"all agree":                   {[]time.Duration{300, 0, -200}, 0},
		"this machine is ahead":       {[]time.Duration{9000, 0, 10, 20}, 1},
		"this machine is behind":      {[]time.Duration{-9000, 0, 10, 20}, 1},
		"two nodes are wrong":         {[]time.Duration{0, -9000, 9000, 10}, 0},
		"ahead of the only node":      {[]time.Duration{9000, 0}, 1},
		"the only node is ahead":      {[]time.Duration{0, 9000}, 0},
		"the only node is far behind": {[]time.Duration{0, -900_000}, 0},
		"far behind the only node":    {[]time.Duration{-900_000, 0}, 1},
	} {
		var b ballot
		for _, ahead := range c.aheadMillis {
			b = append(b, clockReading{ahead: ahead * time.Millisecond})
		}
		if got := b.winner(archiveEnd); got != b[c.want] {
			t.Errorf("%s: got %v, want %v", name, got.ahead, b[c.want].ahead)
		}
	}
}

func TestNodesCorrectAWrongClock(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		from := scanClient{startCluster(t)}
		testkit.Await(t, "the node answers in time", func() bool {
			k := newClock(func() time.Time { return time.Now().Add(24 * time.Hour) })
			testkit.Must(t, k.set(t.Context(), from, 0, func(string) {}))
			return time.Since(k.now().Time()).Abs() < time.Hour
		})
	})
}

func TestWrongClocks(t *testing.T) {
	t.Parallel()
	const week = 7 * 24 * time.Hour
	node := startCluster(t)
	for _, c := range []struct {
		name, note string
		scenario   func(*simulation)
	}{
		{"ahead at the start", "192h0m0s ahead", func(s *simulation) {
			s.skew(week+24*time.Hour, 0)
			s.cluster.locked(func() { s.cluster.silent = firstVoteAttempts - 1 })
			s.start()
			s.settle()
		}},
		{"the nodes are briefly ahead at the start", "", func(s *simulation) {
			s.skew(week, 1, 2, 3)
			s.start()
			time.Sleep(30 * time.Second)
			s.skew(0, 1, 2, 3)
			s.settle()
		}},
		{"behind at the start", "168h0m0s behind", func(s *simulation) {
			s.skew(-week, 0)
			s.start()
			s.settle()
		}},
		{"all jump briefly", "30s ahead", func(s *simulation) {
			s.skew(30*time.Second, 0, 1, 2, 3)
			time.Sleep(50 * time.Second)
			s.skew(0, 0, 1, 2, 3)
			s.settle()
		}},
		{"ahead while the nodes are silent", "168h0m0s ahead", func(s *simulation) {
			s.cluster.locked(func() { s.cluster.silent = 100 })
			s.skew(week, 0)
			time.Sleep(time.Minute)
			s.settle()
		}},
		{"all are behind at the start", "correcting the time by 1h0m0s", func(s *simulation) {
			s.excused = []Gap{{From: s.archivedUntil()}}
			s.skew(-time.Hour, 0, 1, 2, 3)
			s.start()
			time.Sleep(5 * time.Second)
			s.skew(0, 0, 1, 2, 3)
			time.Sleep(time.Minute)
			s.settle()
		}},
		{"all are behind until a restart", "it was behind the archive", func(s *simulation) {
			s.excused = []Gap{{From: s.archivedUntil()}}
			for _, by := range []time.Duration{-time.Hour, 0} {
				s.skew(by, 0, 1, 2, 3)
				s.start()
				time.Sleep(30 * time.Second)
			}
			s.settle()
		}},
		{"all are ahead at the start", "correcting the time by -30s", func(s *simulation) {
			s.excused = []Gap{{From: s.archivedUntil()}}
			s.skew(30*time.Second, 0, 1, 2, 3)
			s.start()
			time.Sleep(5 * time.Second)
			s.skew(0, 0, 1, 2, 3)
			time.Sleep(time.Minute)
			s.settle()
		}},
		{"ahead with nothing to compare", "", func(s *simulation) {
			before := s.archivedUntil()
			s.cluster.locked(func() { s.cluster.timeless = true })
			s.skew(2*week, 0)
			for range 2 {
				s.start()
				time.Sleep(time.Minute)
			}
			if _, periods, err := s.archive().Periods(s.t.Context()); err != nil || !hasMoment(periods, before) {
				s.t.Errorf("got %v, %v, want that %s is kept", periods, err, before)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, node, 0, func(s *simulation) {
				s.keepFor = week
				s.begin()
				c.scenario(s)
				if !strings.Contains(s.said(), c.note) {
					s.t.Errorf("the log lacks %q", c.note)
				}
			})
		})
	}
}

package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestARestartingSecondProcessDoesNotDisturbTheFirst(t *testing.T) {
	t.Parallel()
	simulate(t, nil, 0, func(s *simulation) {
		s.begin()
		stop := s.supervise("second")
		defer stop(true)
		time.Sleep(3 * time.Minute)
		s.wantFirstToSurvive()
		if strings.Contains(s.said(), "continuing after it") {
			s.t.Error("the second process has interrupted the first")
		}
	})
}

// Failing requests delay the first process's segments, so that the second one gets some in.
func TestTheOlderProcessSurvivesEveryCollision(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	simulate(t, startCluster(t), 0, func(s *simulation) {
		s.begin()
		s.target.locked(func() { s.target.failures = 0.3 })
		stop := s.supervise("second")
		defer stop(true)
		for minute := 0; strings.Count(s.said(), "continuing after it") < 12; minute++ {
			if minute == 120 {
				s.t.Fatal("the second process writes too few segments")
			}
			time.Sleep(time.Minute)
		}
		s.target.locked(func() { s.target.failures = 0 })
		s.settle()
		s.wantFirstToSurvive()
	})
}

func (s *simulation) wantFirstToSurvive() {
	s.t.Helper()
	if log := s.said(); strings.Contains(log, "first exits") || !strings.Contains(log, "second exits: "+ErrTwoFollowers.Error()) {
		s.t.Error("want that the second process exits, and the first does not")
	}
}

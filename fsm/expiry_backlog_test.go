package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/testkit"
)

// simulatedExpiry is a shard whose sweeps remove pacedRate rows a second, and urgentRate without pauses.
type simulatedExpiry struct {
	debt       expiryDebt
	due        float64 // rows
	window     float64 // the rows that are left of the current window
	atSort     float64 // the rows that were due when it was sorted
	maxDue     float64
	maxUrgency float64
	slowed     bool
}

const pacedRate, urgentRate, windowRows, writtenRowBytes = 500, 3000, 20_000, 300

// second simulates a client that offers so many writes, of which a share adds to the rows that are due.
func (s *simulatedExpiry) second(offered, dueShare float64) {
	if limit := s.debt.writeRate(); limit > 0 {
		offered, s.slowed = min(offered, limit/writtenRowBytes), true
	}
	s.due += offered * dueShare
	if s.window <= 0 {
		s.window, s.atSort = min(s.due, windowRows), s.due
	}
	urgency := s.debt.urgency()
	named := min(1/((1-urgency)/pacedRate+urgency/urgentRate), s.due)
	s.due, s.window = s.due-named, s.window-named
	s.maxDue, s.maxUrgency = max(s.maxDue, s.due), max(s.maxUrgency, urgency)
	if s.due == 0 {
		s.debt, s.window = expiryDebt{}, 0
		return
	}
	s.debt.add(sweepSecond{
		written: int64(offered), writtenBytes: int64(offered) * writtenRowBytes, named: int64(named),
		backlog: int64(s.atSort), overflowed: s.atSort > windowRows,
	})
}

func TestTheBacklogOfExpiryStaysBounded(t *testing.T) {
	for _, c := range []struct {
		rate   float64
		period int // it writes in one of so many seconds
		slowed bool
	}{{400, 1, false}, {2500, 1, false}, {20_000, 10, false}, {4000, 1, true}, {100_000, 1, true}, {100_000, 10, true}} {
		var s simulatedExpiry
		for second := range 24 * 3600 {
			if second%c.period == 0 {
				s.second(c.rate, 1)
			} else {
				s.second(0, 1)
			}
		}
		if limit := 200*urgentRate + 50*c.rate; s.maxDue > limit || s.slowed != c.slowed {
			t.Errorf("%+v: the backlog reached %.0f rows, want at most %.0f; slowed: %t", c, s.maxDue, limit, s.slowed)
		}
	}
}

// The writes extend the same sessions, or have distant expiries.
func TestAMassExpiryIsNotUrgent(t *testing.T) {
	for _, rate := range []float64{0, 50_000} {
		s := simulatedExpiry{due: 1e6}
		for s.due > 0 {
			s.second(rate, 0)
		}
		if s.maxUrgency > 0 || s.slowed {
			t.Errorf("beside %v writes a second, the urgency reached %v; slowed: %t", rate, s.maxUrgency, s.slowed)
		}
	}
}

func TestAGrowingBacklogIsReportedAndSlowsWrites(t *testing.T) {
	testkit.SkipIfShort(t)
	store := openCached(t, 1, 256<<10)
	s := newSweptShard(t, store)
	backlog := func() int64 {
		store.measureBacklogs()
		return store.cfg.Budget.Stats().Tasks[background.Expiry].Backlog
	}
	s.sweeper.SmallRounds = true
	const seconds = 12
	for second := range seconds {
		s.must(s.set(1, time.Millisecond, keysNamed(fmt.Sprint(second, "-"), 3000)...))
		s.must(store.Flush())
		s.now += 1000
		s.sweeper.behind = false // so that the round stays small
		s.must(s.run(s.round()...))
		backlog()
	}
	first, stuck := backlog(), backlog() // no round runs between them
	if age := store.Stats().ExpiryAge; first < 100_000 || stuck != first || age < (seconds-4)*time.Second || age > seconds*time.Second {
		t.Errorf("got a backlog of %d and then %d bytes, and an age of %v", first, stuck, age)
	}
	if urgency, p := s.d.arrears.debt.urgency(), s.d.Pressure(); urgency != 1 || p.ExpiryRate <= 0 {
		t.Errorf("got an urgency of %v and %+v, want 1 and a limit", urgency, p)
	}
	s.d.EndSweeps()
	if bytes, age, p := backlog(), store.Stats().ExpiryAge, s.d.Pressure(); bytes != 0 || age != 0 || p.ExpiryRate != 0 {
		t.Errorf("a follower has a backlog of %d bytes, an age of %v and %+v", bytes, age, p)
	}
}

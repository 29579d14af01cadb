package health_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// One node is dead, and another one keeps returning just in time. Meanwhile leaders change, are
// suspended and fail to save, and their clocks show arbitrary times.
func TestSimulatedOutages(t *testing.T) {
	const healAfter, tick = 5 * time.Minute, time.Second
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		maxTerm := 10 << random.IntN(7) // in ticks
		var saved health.View
		var watched time.Duration // the time during which there was a leader
		for saved.Condition("dead") != health.Lost {
			leader := health.Outages{HealAfter: healAfter}
			for i := range 5 + random.IntN(maxTerm) {
				seen := health.Observation{
					Unreachable: []sharding.NodeID{"dead"}, Now: time.Unix(random.Int64N(1<<40)-1<<30, 0), Elapsed: tick,
				}
				watched += tick
				if random.IntN(200) == 0 {
					seen.Elapsed = 24 * time.Hour
					watched += 4 * tick
				}
				if watched%healAfter > 20*tick {
					seen.Unreachable = append(seen.Unreachable, "flaky")
				}
				if i < 2 {
					seen.Unreachable = append(seen.Unreachable, "starting")
					seen.Elapsed = tick
				}
				current, save := leader.Observe(saved, seen)
				if save && random.IntN(10) > 0 {
					var err error
					saved, err = health.Decode(current.Append(nil))
					testkit.Must(t, err)
				}
				early := current.Condition("dead") == health.Lost && watched < healAfter
				late := saved.Condition("dead") != health.Lost && watched > 2*healAfter
				if early || late || current.Condition("flaky") == health.Lost || current.Nodes["starting"].IsDown() {
					t.Fatalf("seed %d, after %v: %+v", seed, watched, current)
				}
			}
		}
	}
}

func TestALongOutageNeedsFewLogEntries(t *testing.T) {
	for healAfter, want := range map[time.Duration]health.Condition{0: health.Down, 30 * time.Minute: health.Lost} {
		leader := health.Outages{HealAfter: healAfter}
		seen := health.Observation{Unreachable: []sharding.NodeID{"n1"}, Now: time.Now(), Elapsed: 5 * time.Second}
		var saved health.View
		entries := 0
		for range 24 * time.Hour / seen.Elapsed {
			if current, save := leader.Observe(saved, seen); save {
				saved = current
				entries++
			}
		}
		if got := saved.Condition("n1"); got != want || entries > 50 {
			t.Errorf("heal after %v: %s after %d entries, want %s after at most 50", healAfter, got, entries, want)
		}
	}
}

func TestCrashProbation(t *testing.T) {
	for _, c := range []struct {
		crashes         int
		healAfter, want time.Duration
	}{
		{2, time.Hour, 0},
		{3, time.Hour, 5 * time.Second},
		{5, time.Hour, 20 * time.Second},
		{1000, time.Hour, 2 * time.Minute},
		{1000, 0, 2 * time.Minute},
		{1000, time.Minute, 30 * time.Second},
	} {
		if got := health.CrashProbation(c.crashes, c.healAfter); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

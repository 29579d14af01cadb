package backup

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

func TestTheFilesDecideWhatCanBeRestored(t *testing.T) {
	for name, c := range map[string]struct {
		base, segment, fork uint64 // the number of the file that is lost or forked
		periods             []int
	}{
		"the first base":              {base: 2, periods: []int{5, 6, 8, 9, 11, 14}},
		"a base that closed no gap":   {base: 5, periods: []int{2, 6, 8, 9, 11, 14}},
		"a partial base":              {base: 8, periods: []int{2, 6, 11, 14}},
		"a full base after a gap":     {base: 11, periods: []int{2, 6, 8, 9}},
		"the segment before a base":   {segment: 4, periods: []int{2, 3, 5, 6, 8, 9, 11, 14}},
		"the first segment of a base": {segment: 5, periods: []int{2, 4, 11, 14}},
		"a recent segment":            {segment: 13, periods: []int{2, 6, 8, 9, 11, 12}},
		"a fork":                      {fork: 3, periods: []int{2, 3, 5, 6, 8, 9, 11, 14}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t)
				bases := map[uint64]string{2: s.baseAt(2), 5: s.baseAt(5)}
				s.missAfter(6, lowSlots)
				bases[8] = s.baseAt(8, lowSlots)
				s.missAfter(9, highSlots)
				bases[11] = s.baseAt(11)
				s.runTo(14)
				testkit.Must(t, s.wantPeriods(2, 6, 8, 9, 11, 14))

				delete(s.shelf.files, bases[c.base])
				delete(s.shelf.files, segmentName(c.segment))
				if c.fork > 0 {
					s.fork(c.fork)
				}
				wantError(t, s.wantPeriods(c.periods...), ErrDamaged, bases[c.base])
				wantError(t, verifyArchive(t, s.to), ErrDamaged, "that --list shows are intact")
				a := s.archive()
				_, periods, _ := a.Periods(t.Context())
				for minute := range 16 {
					if _, err := a.plan(t.Context(), s.minute(minute)); (err == nil) != hasMoment(periods, s.minute(minute)) {
						t.Errorf("minute %d: got %v, which contradicts the list", minute, err)
					}
				}
				testkit.Must(t, s.audit(t.Context()))
				if got, want := MomentOf(s.latest()), latestOf(periods); got != want {
					t.Errorf("the process reports %s as the latest moment, want %s", got, want)
				}
				if full, _ := s.dueBase(); full != (latestOf(periods) < s.minute(14)) {
					t.Errorf("a full base is due: %t, want that only if the latest moment is lost", full)
				}
			})
		})
	}
}

func TestANewBaseAfterARepairedLossKeepsTheAgeCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.baseAt(2)
		s.baseAt(5)
		delete(s.shelf.files, segmentName(3))
		s.auditTo(6)
		s.runTo(9)
		s.chain.addBase(Base{Name: baseName(10), Segment: 10, Ready: s.minute(10) + tolerance})
		s.runTo(10)
		if got := MomentOf(s.latest()); got != s.minute(10) {
			t.Errorf("the process reports %s as the latest moment, want %s", got, s.minute(10))
		}
	})
}

func TestAnOldForkStaysKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.baseAt(2)
		s.auditTo(5)
		s.fork(4)
		s.auditTo(9)
		s.baseAt(10)
		s.auditTo(12)
		wantError(t, s.wantPeriods(2, 4, 10, 12), ErrDamaged, "two backup processes")
	})
}

func TestDroppedGapsAreReadFromEarlierSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.baseAt(2)
		s.missAfter(3, lowSlots)
		s.baseAt(5, lowSlots)
		s.runTo(7)
		s.chain.Since = s.minute(7) // as in an archive without KeptFrom
		s.runTo(8)
		testkit.Must(t, s.wantPeriods(7, 8))
		s.auditTo(10)
		testkit.Must(t, s.wantPeriods(2, 3, 5, 10))
	})
}

func TestALargeArchiveTakesFewReads(t *testing.T) {
	testkit.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const bases, apart = 100, 5000
		s := newScript(t)
		for i := range bases {
			s.baseAt(i*apart + 2)
			for c := s.chain; int(c.Number) <= (i+1)*apart; c.Number++ {
				s.shelf.files[segmentName(c.Number)] = nil // reading it would show as damage
			}
		}
		s.chain.Checked = s.chain.Number
		s.runTo(bases*apart + 1)
		testkit.Must(t, s.wantPeriods(2, bases*apart+1))
		if s.shelf.opened > bases+5 {
			t.Errorf("got %d reads, want about one for each of %d bases", s.shelf.opened, bases)
		}
	})
}

func TestEachShardIsPlannedAsFarAsItGoes(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*script)
		reach [3]int // the minute of each shard
		bases [3]uint64
	}{
		"a dead shard":      {func(s *script) { s.dead[1] = true }, [3]int{9, 4, 9}, [3]uint64{1: 2, 2}},
		"a dead meta group": {func(s *script) { s.dead[0] = true }, [3]int{4, 9, 9}, [3]uint64{1: 2, 2}},
		"an open gap":       {func(s *script) { s.missAfter(4, highSlots) }, [3]int{9, 9, 4}, [3]uint64{1: 2, 2}},
		"a shard that dies before its gap is closed": {func(s *script) {
			s.missAfter(4, lowSlots)
			s.runTo(5)
			s.dead[1] = true
			s.baseAt(6)
		}, [3]int{9, 4, 9}, [3]uint64{1: 2, 6}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t)
				s.baseAt(2)
				s.runTo(4)
				c.fault(s)
				s.runTo(9)
				p, err := s.archive().planLatest(t.Context())
				if err != nil || p.at != s.minute(4) || p.omitted != s.minute(9) {
					t.Errorf("got %+v, %v, want minute 4, omitting the writes up to minute 9", p, err)
				}
				p, err = s.archive().planEachShard(t.Context())
				testkit.Must(t, err)
				for shard, minute := range c.reach {
					if got := MomentOf(p.reach[shard].Until); got != s.minute(minute) {
						t.Errorf("shard %d reaches %s, want minute %d", shard, got, minute)
					}
				}
				for i := range 20 {
					key, shard := fmt.Append(nil, i), 1
					if highSlots.Contains(sharding.SlotOf(sharding.Hash(1, key))) {
						shard = 2
					}
					includes := func(at Moment) bool { return p.includes(9, &Change{At: at, Bucket: 1, Key: key}) }
					if at := s.minute(c.reach[shard]); !includes(at) || includes(at+1) || p.baseOf(1, key).Segment != c.bases[shard] {
						t.Errorf("key %s of shard %d is not restored from base %d up to %s", key, shard, c.bases[shard], at)
					}
				}
			})
		})
	}
}

func TestADeadShardDoesNotKeepOtherGapsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.baseAt(2)
		s.missAfter(3, lowSlots)
		s.dead[1] = true
		s.missAfter(4, highSlots)
		if full, slots := s.dueBase(); full || !slices.Equal(slots, []sharding.Range{highSlots}) {
			t.Errorf("got full = %t and the slots %v, want only those of the available shard", full, slots)
		}
	})
}

func TestARunningProcessReplacesALostBase(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.set("k", "v")
		s.follow()
		lost := files(t, s.dir, ".base")[0]
		testkit.Must(t, os.Remove(lost))
		testkit.Await(t, "the process reports the loss and recovers", func() bool {
			_, after, _ := strings.Cut(s.said(), ".base is missing")
			return strings.Contains(after, "on can be restored")
		})
		s.expect(time.Time{}, map[string]string{"k": "v"})
	})
}

func TestAnUrgentBaseDoesNotWaitForTheInterval(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.options.Interval = time.Hour
		f := &follower{Config: Config{}.withDefaults(), FollowOptions: s.options, clock: newClock(nil)}
		f.from, f.to = scanClient{s.client}, place(t, s.dir)
		testkit.Must(t, f.resume(t.Context()))
		ended := make(chan error, 1)
		go func() { ended <- f.run(t.Context()) }()
		t.Cleanup(func() { <-ended })
		for n := 1; n <= 2; n++ { // the early first segment may start one base
			testkit.Await(t, "the base is written", func() bool { return len(files(t, s.dir, ".base")) >= n })
			f.mu.Lock()
			f.chain.openGap(lowSlots, f.clock.now())
			f.mu.Unlock()
		}
		testkit.Await(t, "the last base is written", func() bool { return len(files(t, s.dir, ".base")) >= 3 })
	})
}

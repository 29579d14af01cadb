package replica

import (
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/raftlog"
)

func allConditions(yield func(condition) bool) {
	for flags := range 16 {
		for _, log := range []error{nil, datadir.ErrQuarantined, raftlog.ErrLost} {
			for _, state := range []error{nil, fsm.ErrDamaged, fsm.ErrStateLost} {
				if !yield(condition{joining: flags&1 != 0, empty: flags&2 != 0, passive: flags&4 != 0, replaying: flags&8 != 0, logDamage: log, stateDamage: state}) {
					return
				}
			}
		}
	}
}

func TestAbilitiesInEveryCondition(t *testing.T) {
	for c := range allConditions {
		can, hasData := c.can(), !c.joining && !c.empty && c.damage() == nil
		for rule, holds := range map[string]bool{
			"exactly the replicas with a whole log vote": can.Vote == (c.logDamage == nil && !c.joining),
			"only an intact log is used":                 can.Store == (c.logDamage == nil),
			"a halted replica applies nothing":           can.Apply == (c.halted() == nil),
			"only a replica with data is a copy":         can.Count == hasData,
			"only a copy that applies leads":             can.Lead == (hasData && can.Apply),
			"such a copy serves after its replay":        can.Serve == (can.Lead && !c.replaying),
		} {
			if !holds {
				t.Errorf("%+v can %+v, but %s", c, can, rule)
			}
		}
	}
}

func allRepairFacts(c condition) iter.Seq[repairFacts] {
	return func(yield func(repairFacts) bool) {
		for last := range stepStartOver + 1 {
			for outcome := range noRoom + 1 {
				for flags := range 8 {
					f := repairFacts{
						condition: c, last: last, outcome: outcome,
						damagedFor: time.Duration(flags&1) * time.Hour, hasCopy: flags&2 != 0, backingOff: flags&4 != 0,
					}
					if !yield(f) {
						return
					}
				}
			}
		}
	}
}

func TestNoStepOfARepairDoesHarm(t *testing.T) {
	for c := range allConditions {
		for f := range allRepairFacts(c) {
			next := f.next()
			readable := f.last == stepRecheck && f.outcome == succeeded
			failedAgain := f.last == stepRecheck && f.outcome != succeeded && f.outcome != undecided
			for harm, done := range map[string]bool{
				"keeps readable data out of service":     readable && next != stepReopen,
				"replaces data without checking it":      next == stepReplaceState && !failedAgain,
				"replaces data without a copy":           next == stepReplaceState && !f.hasCopy,
				"deletes data although a copy would fit": next == stepDiscardState && f.outcome != noRoom,
				"gives up a vote":                        next == stepStartOver && c.logDamage == nil,
				"does not back off":                      next == stepFetchCopy && f.backingOff,
				"does not try":                           next == stepPause && f.last == stepPause && c.damage() != nil && !f.backingOff,
			} {
				if done {
					t.Fatalf("after %+v, step %d %s", f, next, harm)
				}
			}
		}
	}
}

func TestRepairsOfOneShardBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h repairHistory
		for i, want := range []int{5, 10, 20, 40, 80, 160, 300, 300} {
			h.addTransfer(1, errors.New("a bad sector"), time.Second)
			if h.backingOff(2) || (h.failing() != "") != (i >= 2) {
				t.Errorf("repair %d: another shard backs off: %t; failing: %q", i+1, h.backingOff(2), h.failing())
			}
			seconds := 0
			for ; h.backingOff(1); seconds++ {
				time.Sleep(time.Second)
			}
			if seconds != want {
				t.Errorf("repair %d: got a pause of %d s, want %d", i+1, seconds, want)
			}
		}
		time.Sleep(quietTime + time.Minute)
		for range failingPasses - 1 {
			h.addPassed(1, errors.New("a read error"), 0)
		}
		if why := h.failing(); why != "" || h.backingOff(1) {
			t.Errorf("after a quiet hour: %q", why)
		}
		h.addPassed(1, errors.New("a read error"), 0)
		if h.failing() == "" {
			t.Error("a disk whose reads fail again and again is not named")
		}
	})
}

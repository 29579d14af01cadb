package backup

import (
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// simEffect tells when a fault excuses a gap during its episode.
type simEffect int

const (
	losesChanges simEffect = 1 << iota // the fault excuses a gap by itself
	needsPolls                         // the fault excuses a gap if another one delays polls
	delaysPolls
)

var simRetentions = []time.Duration{0, 0, time.Minute, 3 * time.Minute, time.Hour}

// simFaults are the faults. inject returns the function that ends the fault, or nil.
var simFaults = []struct {
	name   string
	effect simEffect
	inject func(*simulation) (heal func())
}{
	{"a restart", delaysPolls, (*simulation).restart},
	{"a stopped process", delaysPolls, (*simulation).downtime},
	{"another retention period", delaysPolls, (*simulation).changeRetention},
	{"a second process", delaysPolls, (*simulation).secondProcess},
	{"a second process, without conditional writes", losesChanges, (*simulation).fork},
	{"a jump of the process's clock", 0, func(s *simulation) func() { return s.jump(0) }},
	{"a jump of a node's clock", 0, func(s *simulation) func() { return s.jump(1) }},
	{"a lost segment", 0, func(s *simulation) func() { return s.lose(".changes") }},
	{"a lost base", 0, func(s *simulation) func() { return s.lose(".base") }},
	{"failing requests to the target", 0, (*simulation).failTarget},
	{"a full target", 0, (*simulation).fillTarget},
	{"failing requests to the cluster", delaysPolls, (*simulation).failCluster},
	{"a dead shard", 0, (*simulation).killShard},
	{"more changes than the nodes keep", losesChanges, (*simulation).overflow},
	{"another user", needsPolls, (*simulation).changeUser},
}

func (s *simulation) restart() func() {
	s.downtime()
	s.start()
	return nil
}

func (s *simulation) downtime() func() {
	s.stop(simPick(s, false, true))
	return s.start
}

func (s *simulation) changeRetention() func() {
	s.keepFor = simPick(s, simRetentions...)
	return s.restart()
}

func (s *simulation) secondProcess() func() {
	stop, kill := s.supervise("second"), simPick(s, false, true)
	s.t.Cleanup(func() { stop(true) })
	return func() { stop(kill) }
}

func (s *simulation) fork() func() {
	s.damaged = true
	s.excused = append(s.excused, Gap{From: s.archivedUntil()})
	s.target.locked(func() { s.target.unconditional = true })
	stop := s.secondProcess()
	return func() {
		stop()
		s.target.locked(func() { s.target.unconditional = false })
	}
}

// jump makes one clock wrong. No two wrong clocks agree, so the right ones have the most votes.
func (s *simulation) jump(clock int) func() {
	by := simPick(s, 3*time.Second, 30*time.Second, 8*24*time.Hour) * time.Duration(simPick(s, 1, -1)*(1+clock))
	s.note("by %v", by)
	s.skew(by, clock)
	return func() { s.skew(0, clock) }
}

func (s *simulation) skew(by time.Duration, clocks ...int) {
	s.cluster.locked(func() {
		for _, i := range clocks {
			s.cluster.skews[i] = by
		}
	})
}

// lose deletes a file, often a recent one. That excuses the moments from the segment before it up
// to the next full base.
func (s *simulation) lose(suffix string) func() {
	a := s.archive()
	names := slices.DeleteFunc(slices.Clone(a.names), func(name string) bool { return !strings.HasSuffix(name, suffix) })
	name := names[len(names)-1-int(s.rand.Float64()*float64(min(len(names), simPick(s, 1, 4, len(names)))))]
	lost, _ := parseArchiveName(name)
	var cost Gap
	for _, number := range a.segments {
		m, err := a.peek(s.t.Context(), number)
		testkit.Must(s.t, err)
		if number < lost {
			cost.From = m.Chain.Until
		}
		// The last segment may be lost next, and with it the only record of a base.
		if bases := m.Chain.Bases; len(bases) > 0 && bases[0].Segment > lost && number < a.lastSegment() {
			cost.To = bases[0].Ready
			break
		}
	}
	s.note("%s", name)
	s.target.locked(func() { delete(s.target.files, name) })
	s.damaged = true
	s.excused = append(s.excused, cost)
	return nil
}

func (s *simulation) failTarget() func() {
	s.target.locked(func() { s.target.failures = simPick(s, 0.05, 0.3, 1) })
	return func() { s.target.locked(func() { s.target.failures = 0 }) }
}

func (s *simulation) fillTarget() func() {
	s.target.locked(func() { s.target.capacity = len(s.target.files) })
	return func() { s.target.locked(func() { s.target.capacity = 0 }) }
}

func (s *simulation) failCluster() func() {
	s.cluster.locked(func() { s.cluster.failing, s.cluster.silent = true, firstVoteAttempts-1 })
	return func() { s.cluster.locked(func() { s.cluster.failing, s.cluster.silent = false, 0 }) }
}

// killShard leaves a shard without a leader. The next one counts the outage, or cannot.
func (s *simulation) killShard() func() {
	c := s.cluster
	shard, died, counted := &c.shards[s.rand.IntN(simShards)], c.now(), s.rand.IntN(2) == 0
	c.locked(func() { shard.dead = true })
	return func() {
		c.locked(func() {
			shard.dead = false
			shard.term++
			if !counted {
				shard.origin += c.now() - died
			}
		})
	}
}

func (s *simulation) overflow() func() {
	for range 20 {
		s.cluster.write()
	}
	for _, i := range s.rand.Perm(simShards)[:simPick(s, 1, 1, 2, simShards)] {
		shard := &s.cluster.shards[i]
		s.cluster.locked(func() { shard.dropped = uint64(len(shard.log)) })
	}
	return nil
}

func (s *simulation) changeUser() func() {
	s.cluster.changeUser()
	return nil
}

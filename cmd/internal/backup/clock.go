package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// All moments of a backup process come from one clock. It is set at the start and then advances
// with the machine's monotonic clock, so a jump of the wall clock does not move it.
//
// Any wall clock may be wrong, so this machine and the nodes vote: the time with which the most
// clocks agree wins. In a tie, the earliest time wins that is not before the end of the archive,
// because moments that were used too early cannot be used again.
//
// The vote is repeated, since a monotonic clock drifts, and stops while its machine is suspended.
// Drift is corrected gradually. The clock steps only after it has lost every vote for a minute. A
// gap then lasts from the first of those votes to a new base. Moments that repeat are a gap too.
//
// The vote can be wrong too: the nodes may share this machine's clock, or not report theirs. So
// retention has a time of its own, which is stored in the archive and approaches the clock at a
// limited speed. A wrong clock then costs only as much history as the time for which it is wrong.

const (
	// maxSkew is the largest difference at which two clocks agree.
	maxSkew = time.Second
	// votePause is the time between two votes. Each asks all nodes for their status.
	votePause = 10 * time.Second
	// firstVoteAttempts is how often the first vote is tried while most nodes are silent. It is low,
	// because the backup waits for that vote.
	firstVoteAttempts = 3
	// stepAfter is how many votes in a row the clock must lose before it steps.
	stepAfter = 7
	// maxPromptStep is how far the first vote may move the clock without being repeated.
	maxPromptStep = time.Minute
	// maxSlew is the largest gradual correction for each vote: ten times the drift of a poor crystal.
	maxSlew = votePause / 1000
	// repeatLead is how far ahead moments that will repeat become a gap. It exceeds the time until
	// the next vote's result is stored. Later moments stay, since the clock may be the wrong one.
	repeatLead Moment = 120_000
	// retentionSpeed is how many times as fast as real time retention catches up with the clock.
	retentionSpeed = 2
)

// processStart ties the monotonic clock to a date.
var processStart = time.Now()

// clock is the time of a backup process. It is safe for concurrent use.
type clock struct {
	wall     func() time.Time // a substitute for this machine's wall clock, or nil
	hasPeers atomic.Bool      // true once a node has reported its time

	mu          sync.Mutex    // guards the fields below
	offset      time.Duration // the sum of all corrections
	retention   time.Time     // the time for retention; zero until the clock is set
	retentionAt time.Time     // the monotonic time at which retention was last advanced
}

// newClock returns a clock that starts at the time of a wall clock; nil selects the machine's.
func newClock(wall func() time.Time) *clock {
	k := &clock{wall: wall}
	k.adjust(k.readWall().ahead)
	return k
}

func (k *clock) now() Moment { return k.at(time.Now()) }

// at returns the moment at which time.Now returned t.
func (k *clock) at(t time.Time) Moment { return MomentOf(k.date(t)) }

// date is like at, but does not round.
func (k *clock) date(t time.Time) time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return processStart.Round(0).Add(t.Sub(processStart) + k.offset)
}

// local converts a time of this clock into one for time.Since. The zero time stays zero.
func (k *clock) local(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	now := time.Now()
	return now.Add(t.Sub(k.date(now)))
}

func (k *clock) adjust(by time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.offset += by
}

// retentionTime returns the moment from which retention counts back. It never jumps ahead.
func (k *clock) retentionTime() Moment {
	now := time.Now()
	limit := k.date(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.retention.IsZero() {
		return 0
	}
	k.retention = k.retention.Add(retentionSpeed * now.Sub(k.retentionAt))
	k.retentionAt = now
	if k.retention.After(limit) {
		k.retention = limit
	}
	return MomentOf(k.retention)
}

func (k *clock) startRetention(from Moment) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.retention = from.Time()
	k.retentionAt = time.Now()
}

// clockReading compares a wall clock with the process's clock, whose own reading is the zero value.
type clockReading struct {
	ahead  time.Duration // the lead of the wall clock; negative if it is behind
	margin time.Duration // the largest possible error of the measurement
}

func (r clockReading) agrees(other clockReading) bool {
	return (r.ahead - other.ahead).Abs() <= maxSkew+r.margin+other.margin
}

// reading returns the reading of a wall clock that showed a time between two calls of time.Now.
func (k *clock) reading(shown, before, after time.Time) clockReading {
	margin := after.Sub(before) / 2
	return clockReading{ahead: shown.Sub(k.date(before.Add(margin))), margin: margin}
}

func (k *clock) readWall() clockReading {
	now := time.Now()
	if k.wall != nil {
		return k.reading(k.wall(), now, now)
	}
	return k.reading(now, now, now)
}

// ballot has the readings of one vote. The first is that of this machine.
type ballot []clockReading

// collect reads all wall clocks, and reports whether most nodes have answered.
func (k *clock) collect(ctx context.Context, from source) (_ ballot, quorum bool) {
	ctx, cancel := context.WithTimeout(ctx, votePause)
	defer cancel()
	nodes, _ := from.Status(ctx) // a failure only means fewer votes
	b, answers := ballot{k.readWall()}, 0
	for _, n := range nodes {
		if n.Status == nil {
			continue
		}
		answers++
		if !n.Status.Time.IsZero() {
			b = append(b, k.reading(n.Status.Time, n.Sent, n.Received))
		}
	}
	if len(b) > 1 {
		k.hasPeers.Store(true)
	}
	return b, answers > len(nodes)/2
}

// isOutvoted reports whether the winner of a vote overrules the clock. Once nodes have voted, that
// takes two clocks, so that an outage does not leave the decision to one.
func (k *clock) isOutvoted(b ballot, winner clockReading) bool {
	votes := b.votes(winner)
	return votes > b.votes(clockReading{}) && (votes > 1 || !k.hasPeers.Load())
}

func (b ballot) votes(candidate clockReading) (n int) {
	for _, r := range b {
		if r.agrees(candidate) {
			n++
		}
	}
	return n
}

// winner returns the reading with the most votes, or this machine's if the two agree. In a tie, it
// prefers the earliest that is not before a floor, and otherwise the latest.
func (b ballot) winner(floor time.Duration) clockReading {
	best := slices.MaxFunc(b, func(x, y clockReading) int {
		order := cmp.Compare(y.ahead, x.ahead)
		if min(x.ahead+x.margin, y.ahead+y.margin) < floor-maxSkew {
			order = -order
		}
		return cmp.Or(cmp.Compare(b.votes(x), b.votes(y)), order)
	})
	if best.agrees(b[0]) {
		return b[0]
	}
	return best
}

// set sets the clock by a vote. past is a moment that is believed to have passed, or 0.
func (k *clock) set(ctx context.Context, from source, past Moment, note func(string)) error {
	b, quorum := k.collect(ctx, from)
	for attempt := 1; attempt < firstVoteAttempts && !quorum && b.votes(b[0]) == 1; attempt++ {
		b, quorum = k.collect(ctx, from)
	}
	winner := b.winner(past.Time().Sub(k.now().Time()))

	// The larger a clock error, the longer it misdates the archive. So a large offset needs as many votes as a step.
	doubtful := func() bool { return (winner.ahead - b[0].ahead).Abs() > maxPromptStep }
	for votes := 1; votes < stepAfter && doubtful() && wait.For(ctx, votePause); votes++ {
		if next, answered := k.collect(ctx, from); answered {
			b, winner = next, next.winner(past.Time().Sub(k.now().Time()))
		}
	}

	k.adjust(winner.ahead)
	if winner != b[0] {
		note(wrongWallClock(b[0].ahead - winner.ahead))
	}
	return context.Cause(ctx)
}

func wrongWallClock(ahead time.Duration) string {
	direction := "ahead"
	if ahead < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("warning: ignoring this machine's clock, which seems to be %v %s; check it and the nodes' clocks",
		ahead.Abs().Round(time.Second), direction)
}

// lastPoll returns the latest moment at which the cluster was read.
func (c *Chain) lastPoll() Moment {
	last := c.CatalogueUntil
	for i := range c.Shards {
		last = max(last, c.Shards[i].Until)
	}
	return last
}

// setClock sets the clock for the archive that the process begins or continues. It fails only if ctx ends.
func (f *follower) setClock(ctx context.Context) error {
	end := f.chain.lastPoll()
	if f.clock.retentionTime() == 0 { // otherwise the process resumes after a collision
		if err := f.clock.set(ctx, f.from, end, f.Note); err != nil {
			return err
		}
		f.clock.startRetention(cmp.Or(f.chain.RetentionTime, end, f.clock.now()))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	wasBehind := f.chain.ClockBehind
	if f.excludeRepeats() {
		f.noteRepeats()
	} else if wasBehind {
		f.distrust(f.chain.completeUntil(), "it was behind the archive")
	}
	return nil
}

// watchClock corrects the clock until ctx ends.
func (f *follower) watchClock(ctx context.Context) error {
	f.mu.Lock()
	trusted := max(f.clock.now(), f.chain.completeUntil()) // no vote has cast doubt on moments up to this one
	f.mu.Unlock()
	lost, wallWasRight := 0, f.clock.readWall().agrees(clockReading{})
	for wait.For(ctx, votePause) {
		b, _ := f.clock.collect(ctx, f.from)
		winner := b.winner(0)
		wallIsRight := b[0].agrees(clockReading{})
		if wallWasRight && !wallIsRight {
			f.Note(wrongWallClock(b[0].ahead))
		}
		wallWasRight = wallIsRight

		f.mu.Lock()
		switch {
		case winner.agrees(clockReading{}):
			f.clock.adjust(min(max(winner.ahead, -maxSlew), maxSlew))
			lost = 0
		case !f.clock.isOutvoted(b, winner):
			lost = 0
		case lost+1 < stepAfter:
			lost++
		default:
			f.stepClock(winner.ahead, trusted)
			lost = 0
		}
		if lost == 0 {
			trusted = max(f.clock.now(), f.chain.completeUntil())
		}
		f.excludeRepeats()
		f.mu.Unlock()
	}
	return nil
}

// stepClock corrects a clock that may have been wrong since a moment. The caller holds mu.
func (f *follower) stepClock(by time.Duration, since Moment) {
	c, step := f.chain, Moment(by.Milliseconds())
	f.clock.adjust(by)
	c.Meta.shiftOffsets(step)
	for i := range c.Shards {
		c.Shards[i].shiftOffsets(step)
	}
	f.timing.resetClocks(c)
	f.distrust(since, fmt.Sprintf("correcting the time by %v", by.Round(time.Second)))
	if step < 0 { // the same period by the corrected clock
		f.exclude(since+step, f.clock.now()+1)
	}
	if f.excludeRepeats() {
		f.noteRepeats()
	}
}

// distrust opens a gap after a moment. All shards must be read again, because a wrong clock also
// spoils expiry times. The caller holds mu.
func (f *follower) distrust(since Moment, detail string) {
	c := f.chain
	for i := range c.Shards {
		c.Gaps = append(c.Gaps, Gap{From: since, Slots: c.Shards[i].Slots, Segment: c.Number, Cause: CauseClock})
	}
	f.gaps.Add(1)
	f.reportGap(since, CauseClock, detail)
}

func (p *Position) shiftOffsets(by Moment) {
	if p.Term != 0 {
		p.MinOffset += by
		p.MaxOffset += by
	}
}

// excludeRepeats reports whether the clock is behind the archive, and then makes the next moments a
// gap: they lack the writes that are being made. The caller holds mu.
func (f *follower) excludeRepeats() bool {
	now, end := f.clock.now(), f.chain.lastPoll()
	f.chain.ClockBehind = end-now >= tolerance
	if f.chain.ClockBehind {
		f.exclude(now, min(end+1, now+repeatLead))
	}
	return f.chain.ClockBehind
}

// noteRepeats explains that the clock is behind the archive. The caller holds mu.
func (f *follower) noteRepeats() {
	f.Note(fmt.Sprintf("warning: the clock is behind the archive, so new changes cannot be restored until %s; "+
		"correct the clock or, if it is right, use a new directory", f.chain.lastPoll()))
}

// exclude makes the moments between two others a gap. The caller holds mu.
func (f *follower) exclude(from, to Moment) {
	if from < to {
		f.chain.Gaps = append(f.chain.Gaps, Gap{From: from, To: to, Cause: CauseClock})
	}
}

package backup

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// This file gives changes their moments, as feed.go describes.

const (
	// keepPause is the time between two calls to all nodes. A leader that dies sooner after its election
	// may leave changes that cannot be dated.
	keepPause = 250 * time.Millisecond
	// timingWait is how long a page may wait for a clock or a bucket that it needs.
	timingWait = time.Second
	// maxTerms bounds the clocks that are kept for a shard that cannot be read.
	maxTerms = 64
	// maxCommitDelay is how much older than a complete page, in ms, a change that it lacks is expected to be.
	maxCommitDelay = 2000
)

// timing is what the pollers share to date changes. follower.mu guards it.
type timing struct {
	clocks       map[sharding.Shard]map[uint64]offsetHistory // by term, for dating the unread changes
	awaitedTerm  map[sharding.Shard]uint64                   // the newest term whose clock has not arrived in time
	created      map[uint64]Moment                           // the creation of each recent bucket, by ID
	newestBucket uint64                                      // the highest bucketNumber that needs no wait for the catalogue
	switches     []Moment                                    // the moments of recent switches
	lateWrites   []bounds                                    // for recent writes that may be dated late: the earliest possible moment, and the given one
	catalogueDue wait.Flag                                   // a request to poll the catalogue now
}

func newTiming(c *Chain) timing {
	t := timing{awaitedTerm: make(map[sharding.Shard]uint64), created: make(map[uint64]Moment), catalogueDue: wait.NewFlag()}
	t.resetClocks(c)
	return t
}

// offsetOf returns the offset of a shard time that was read during a request. Both clocks round down.
func (f *follower) offsetOf(now uint64, sent, received time.Time) bounds {
	return bounds{f.clock.at(sent) - Moment(now) - 1, f.clock.at(received) - Moment(now) + 1}
}

// callNodes tells all nodes what the archive has, and reads their clocks, until ctx ends. The rounds
// overlap, so that a dead node does not delay the calls to the others.
func (f *follower) callNodes(ctx context.Context) error {
	var rounds sync.WaitGroup
	defer rounds.Wait()
	archive := uint64(crc32.ChecksumIEEE([]byte(f.to.text)))
	for more := true; more; more = wait.For(ctx, keepPause) {
		q := wire.KeepRequest{Archive: archive, Stored: make(map[sharding.Shard]uint64)}
		for _, p := range f.stored.Load().Shards {
			if p.Index != wire.FromNow {
				q.Stored[p.Shard] = p.Index
			}
		}
		rounds.Go(func() { f.from.KeepChanges(ctx, q, f.addClocks) })
	}
	return nil
}

// addClocks records a node's clocks. It ignores a slow answer that disagrees with the earlier ones,
// because a quick one could narrow it much later, and so hide the drift in between.
func (f *follower) addClocks(read *wire.TermClocks) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range read.Clocks {
		terms, offset := f.timing.termsOf(c.Shard), f.offsetOf(c.Now, read.Sent, read.Received)
		history, known := terms[c.Term]
		if (known || len(terms) < maxTerms) && (offset.isQuick() || !history.contradicts(offset)) {
			terms[c.Term] = history.add(offset, c.Now)
		}
	}
}

// addPageClock records the clock of a page's leader. It must precede the dating of the page. The caller holds mu.
func (f *follower) addPageClock(p *Position, page *wire.ChangePage) {
	terms := f.timing.termsOf(p.Shard)
	if page.Term < p.Term { // after a rollback, other leaders will use the numbers of the later terms
		maps.DeleteFunc(terms, func(term uint64, _ offsetHistory) bool { return term > page.Term })
	}
	terms[page.Term] = terms[page.Term].add(f.offsetOf(page.Now, page.Sent, page.Received), page.Now)
}

// termsOf returns the offsets of a shard's terms, which the caller may change.
func (t *timing) termsOf(shard sharding.Shard) map[uint64]offsetHistory {
	if t.clocks[shard] == nil {
		t.clocks[shard] = make(map[uint64]offsetHistory)
	}
	return t.clocks[shard]
}

// resetClocks replaces all offsets with those of a chain's positions.
func (t *timing) resetClocks(c *Chain) {
	t.clocks = make(map[sharding.Shard]map[uint64]offsetHistory)
	for _, p := range slices.Concat(c.Shards, []Position{c.Meta}) {
		if p.Term != 0 {
			t.termsOf(p.Shard)[p.Term] = offsetHistory{{offset: bounds{p.MinOffset, p.MaxOffset}}}
		}
	}
}

// awaitTiming waits briefly for the clocks and the new buckets that date some changes, but only once
// for each.
func (f *follower) awaitTiming(ctx context.Context, p Position, page *wire.ChangePage, changes []wire.ShardChange) {
	var bucket uint64
	unseen := make(map[uint64]bool)
	for i := range changes {
		bucket = max(bucket, bucketid.Number(changes[i].Bucket))
		if term := changes[i].Term; term != page.Term && term != p.Term {
			unseen[term] = true
		}
	}
	d, began := &f.timing, time.Now()
	ready := func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		late := time.Since(began) >= timingWait
		if late || f.chain.CatalogueUntil > f.clock.at(began) {
			d.newestBucket = max(d.newestBucket, bucket)
		}
		if bucket > d.newestBucket {
			d.catalogueDue.Raise()
			return false
		}
		for term := range unseen {
			if _, known := d.clocks[p.Shard][term]; known || term <= d.awaitedTerm[p.Shard] {
				continue
			}
			if !late {
				return false
			}
			d.awaitedTerm[p.Shard] = term
		}
		return true
	}
	for !ready() && ctx.Err() == nil {
		wait.For(ctx, 10*time.Millisecond)
	}
}

// adoptTerm moves a position to a term, and drops the offsets that are too old for the unread
// changes, which begin at about a shard time. No changes of earlier terms may be left. The caller holds mu.
func (f *follower) adoptTerm(p *Position, term, unreadFrom uint64) {
	terms := f.timing.termsOf(p.Shard)
	maps.DeleteFunc(terms, func(other uint64, _ offsetHistory) bool { return other < term })
	terms[term] = terms[term].since(unreadFrom - min(unreadFrom, maxCommitDelay))
	offset := terms[term].since(unreadFrom)[0].offset
	p.Term, p.MinOffset, p.MaxOffset = term, offset.earliest, offset.latest
}

// boundsOf returns the earliest moment at which a change may have been acknowledged, and the latest at
// which its call may have begun. The caller holds mu.
func (f *follower) boundsOf(c *wire.ShardChange, p *Position, page *wire.ChangePage) bounds {
	if c.Term == 0 {
		return bounds{p.Until, f.clock.at(page.Received)}
	}
	var offset bounds
	terms := f.timing.clocks[p.Shard]
	if history, known := terms[c.Term]; known {
		offset = history.at(c.Time)
	} else { // the offset grows if a leader cannot count an outage, and shrinks if wrong clocks overstate one
		next := terms[page.Term].at(c.Time)
		offset = bounds{min(p.MinOffset, next.earliest), max(p.MaxOffset, next.latest)}
	}
	return bounds{max(Moment(c.Time)+offset.earliest, p.Until), Moment(c.Time) + offset.latest}
}

// date returns the moment of a change of a shard, and reports a gap that it causes. The caller holds mu.
func (f *follower) date(shard sharding.Shard, s bounds) Moment {
	gaps := len(f.chain.Gaps)
	at := f.chain.momentIn(s.earliest, s.latest)
	if len(f.chain.Gaps) > gaps && s.earliest > 0 { // otherwise the archive has just begun
		f.chain.Gaps[gaps].Cause = CauseUndated
		f.reportGap(s.earliest, CauseUndated, fmt.Sprintf("%s changed before %s", nameOfShard(shard), s.latest))
	}
	return at
}

// dateSwitch returns the moment at which a bucket took another name. Unlike other changes, it gets the latest possible
// one, so that it follows all writes of its load. If that could exceed the tolerance, the span is a gap. The caller holds mu.
func (f *follower) dateSwitch(s bounds) Moment {
	at := max(s.earliest, s.latest) + 1
	if s.latest-s.earliest > maxUncertainty/2 {
		f.chain.Gaps = append(f.chain.Gaps, Gap{From: s.earliest, To: at, Cause: CauseUndated})
		f.reportGap(s.earliest, CauseUndated, fmt.Sprintf("a bucket was replaced or renamed before %s", at))
	}
	return at
}

// noteSwitch records the moment of a switch. A write with an uncertain time may get a later moment although it belongs
// to the load, so the moments between the two are a gap. Either may be read first. The caller holds mu.
func (f *follower) noteSwitch(at Moment) {
	f.timing.switches = append(f.timing.switches, at)
	for _, write := range f.timing.lateWrites {
		f.excludeOverlap(at, write)
	}
}

// noteWrite is noteSwitch for a write that may have happened at earliest, and has got a moment. The caller holds mu.
func (f *follower) noteWrite(earliest, at Moment) {
	if at <= earliest+1 || at <= f.chain.Until {
		return
	}
	write := bounds{earliest, at}
	f.timing.lateWrites = append(f.timing.lateWrites, write)
	for _, switched := range f.timing.switches {
		f.excludeOverlap(switched, write)
	}
}

func (f *follower) excludeOverlap(switched Moment, write bounds) {
	if switched <= write.earliest || switched >= write.latest {
		return
	}
	gaps := f.chain.Gaps
	if n := len(gaps); n > 0 && !gaps[n-1].isOpen() && gaps[n-1].contains(switched) {
		gaps[n-1].To = max(gaps[n-1].To, write.latest)
		return
	}
	f.chain.Gaps = append(f.chain.Gaps, Gap{From: switched - 1, To: write.latest, Cause: CauseUndated})
	f.reportGap(switched-1, CauseUndated, "a bucket was replaced or renamed close to writes with uncertain times")
}

// forgetUntil drops the switches and writes up to a moment for which the archive is complete.
func (t *timing) forgetUntil(until Moment) {
	t.switches = slices.DeleteFunc(t.switches, func(at Moment) bool { return at <= until })
	t.lateWrites = slices.DeleteFunc(t.lateWrites, func(write bounds) bool { return write.latest <= until })
}

// momentIn returns the moment of a change that happened at some time in a span. That is the first
// one after earliest, which may be restorable already, unless the tolerance demands a later one. If
// the span is too long for any moment to be right, it becomes a gap.
func (c *Chain) momentIn(earliest, latest Moment) Moment {
	if latest-earliest <= maxUncertainty {
		return max(earliest, latest-maxUncertainty/2) + 1
	}
	if n := len(c.Gaps); n > 0 && c.Gaps[n-1].From <= earliest && earliest < c.Gaps[n-1].To {
		c.Gaps[n-1].To = max(c.Gaps[n-1].To, latest)
	} else {
		c.Gaps = append(c.Gaps, Gap{From: earliest, To: latest})
	}
	return (earliest+latest)/2 + 1
}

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
	"github.com/manykv/manykv/internal/signal"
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
	// maxTerms and maxReadings bound the clocks that are kept for a shard that cannot be read. The
	// readings of a drifting clock then cover two minutes.
	maxTerms, maxReadings = 64, 480
	// commitTime is how much older than a complete page, in ms, the next unread change is expected to be.
	commitTime = 2000
)

// timing is what the pollers share to date changes. follower.mu guards it.
type timing struct {
	clocks       map[sharding.Shard]map[uint64]readings // by term, for dating the unread changes
	awaitedTerm  map[sharding.Shard]uint64              // the newest term whose clock has not arrived in time
	created      map[uint64]Moment                      // the creation of each recent bucket, by ID
	newestBucket uint64                                 // the highest bucketNumber that needs no wait for the catalogue
	switches     []Moment                               // the moments of recent switches
	lateWrites   []bounds                               // for recent writes that may be dated late: the earliest possible moment, and the given one
	catalogueDue signal.Flag                            // a request to poll the catalogue now
}

func newTiming() timing {
	return timing{
		clocks: make(map[sharding.Shard]map[uint64]readings), awaitedTerm: make(map[sharding.Shard]uint64),
		created: make(map[uint64]Moment), catalogueDue: signal.NewFlag(),
	}
}

// bucketNumber returns the part of an ID that grows with each new bucket.
func bucketNumber(id uint64) uint64 { return id &^ sharding.HashTags }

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

// addClocks records a node's clocks.
func (f *follower) addClocks(read *wire.TermClocks) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range read.Clocks {
		terms := f.timing.termsOf(c.Shard)
		if known := terms[c.Term]; len(known) < maxReadings && (known != nil || len(terms) < maxTerms) {
			terms[c.Term] = known.with(reading{f.offsetOf(c.Now, read.Sent, read.Received), c.Now})
		}
	}
}

// termsOf returns the readings of a shard's terms, which the caller may change.
func (t *timing) termsOf(shard sharding.Shard) map[uint64]readings {
	if t.clocks[shard] == nil {
		t.clocks[shard] = make(map[uint64]readings)
	}
	return t.clocks[shard]
}

// awaitTiming waits briefly for the clocks and the new buckets that date some changes, but only once
// for each.
func (f *follower) awaitTiming(ctx context.Context, p Position, page *wire.ChangePage, changes []wire.ShardChange) {
	var bucket uint64
	unseen := make(map[uint64]bool)
	for i := range changes {
		bucket = max(bucket, bucketNumber(changes[i].Bucket))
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

// readingsOf returns what a position, the calls to all nodes, and a page say about the offset in a term.
// The caller holds mu.
func (f *follower) readingsOf(term uint64, p *Position, page *wire.ChangePage) (all readings) {
	if term == p.Term {
		all = all.with(reading{offset: bounds{p.MinOffset, p.MaxOffset}})
	}
	for _, r := range f.timing.clocks[p.Shard][term] {
		all = all.with(r)
	}
	if term == page.Term {
		all = all.with(reading{f.offsetOf(page.Now, page.Sent, page.Received), page.Now})
	}
	return all
}

// adoptTerm moves a position to a page's term, and drops the readings that no unread change needs. No
// changes of earlier terms may be left. The caller holds mu.
func (f *follower) adoptTerm(p *Position, page *wire.ChangePage) {
	unread := page.NextTime
	if page.Complete {
		unread = page.Now - min(page.Now, commitTime)
	}
	needed := f.readingsOf(page.Term, p, page).since(unread)
	p.Term = page.Term
	p.MinOffset, p.MaxOffset = needed[0].offset.earliest, needed[0].offset.latest
	terms := f.timing.termsOf(p.Shard)
	maps.DeleteFunc(terms, func(term uint64, _ readings) bool { return term < page.Term })
	terms[page.Term] = needed
}

// boundsOf returns the earliest moment at which a change may have been acknowledged, and the latest at
// which its call may have begun. The caller holds mu.
func (f *follower) boundsOf(c *wire.ShardChange, p *Position, page *wire.ChangePage) bounds {
	if c.Term == 0 {
		return bounds{p.Until, f.clock.at(page.Received)}
	}
	var offset bounds
	if known := f.readingsOf(c.Term, p, page); len(known) > 0 {
		offset = known.at(c.Time)
	} else { // shard time stands still between two leaders, so the offset grows from term to term
		offset = bounds{p.MinOffset, f.readingsOf(page.Term, p, page).at(c.Time).latest}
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

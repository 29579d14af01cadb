package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The backup process reads the cluster with one goroutine for each shard, one for the catalogue
// (feedcatalogue.go), and one that calls all nodes (feedtime.go). A moment can be restored if it has
// every change, and knows on which side of the moment each belongs.
//
// Every change. The calls make all replicas, not only leaders, keep the changes that the archive lacks
// (fsm/watch_backlog.go). A shard's leader says how far its log goes. If it lacks changes up to there, for
// example because it has restarted, any other replica supplies them (client.ReadChanges). An entry
// that exceeds a page continues in the next one.
//
// Its moment. Each entry, also of the meta group, has the shard time at which it was appended: after
// its call began, and before it was acknowledged. Within a term, shard time differs from the
// process's clock by a constant offset. Polls measure it for the current term, and the calls for
// terms that were too short for a poll. If a clock drifts, the readings before and after a change bound
// its offset (offsets.go). A change gets the earliest moment that the measurement allows, so that a
// moment has what was acknowledged before it. But it never precedes an earlier change of its shard,
// or the creation of its bucket.
//
// Where either fails, the archive records a gap with its Cause.

const (
	// busyPause is the time between two polls of a shard that changes. Under full load, nodes can keep
	// only about a second of changes.
	busyPause = 100 * time.Millisecond
	// idlePause is the time between other polls.
	idlePause = 400 * time.Millisecond
	// failurePause follows a failed poll, which has been retried already.
	failurePause = 250 * time.Millisecond
	// quietFailures is how long polls may fail without a message. A new shard is unknown for a moment after a split.
	quietFailures = 5 * time.Second
	// pollTimeout is how long a poll is retried before the user hears about it.
	pollTimeout = 30 * time.Second

	// The pages of all shards together have about allPagesBytes.
	allPagesBytes = 32 << 20
	minPageBytes  = 256 << 10
)

// ErrOtherCluster means that an archive belongs to another cluster.
var ErrOtherCluster = errors.New("the directory has the archive of another cluster")

// startFeed starts reading the cluster.
func (f *follower) startFeed(ctx context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.timing = newTiming(f.chain)
	f.work.Go(func() error { return f.callNodes(ctx) })
	f.work.Go(func() error { return f.followCatalogue(ctx) })
	for i := range f.chain.Shards {
		f.followShard(ctx, i)
	}
}

func nameOfShard(shard sharding.Shard) string {
	if shard == sharding.Meta {
		return "the buckets and users"
	}
	return fmt.Sprintf("shard %d", shard)
}

// repeat calls poll until ctx ends or the failure is permanent. It reports each outage once. due,
// which may be nil, ends a pause.
func (f *follower) repeat(
	ctx context.Context, shard sharding.Shard, due wait.Flag, poll func(context.Context) (time.Duration, error),
) error {
	what := nameOfShard(shard)
	succeeded, reported := time.Now(), false
	for f.awaitRoom(ctx) {
		limited, cancel := context.WithTimeout(ctx, pollTimeout)
		pause, err := poll(limited)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, kv.ErrAccessDenied), errors.Is(err, ErrOtherCluster):
			return err
		case errors.Is(err, client.ErrClusterReplaced):
			return fmt.Errorf("%w: %s holds cluster %s, which has been replaced", ErrOtherCluster, f.to.text, f.cluster)
		case err != nil && !reported && time.Since(succeeded) > quietFailures:
			f.Note(fmt.Sprintf("cannot read %s, and will keep trying: %v", what, err))
			reported = true
		case err == nil && reported:
			f.Note("reading " + what + " again")
		}
		if err == nil {
			succeeded, reported = time.Now(), false
		} else {
			pause = failurePause
		}
		select {
		case <-time.After(pause):
		case <-due:
		case <-ctx.Done():
		}
	}
	return nil
}

// followShard starts polling the shard with an index in Chain.Shards. The caller holds mu.
func (f *follower) followShard(ctx context.Context, i int) {
	shard := f.chain.Shards[i].Shard
	var changes []wire.ShardChange
	poll := func(limited context.Context) (time.Duration, error) {
		f.mu.Lock()
		p := f.chain.Shards[i]
		maxBytes := max(allPagesBytes/len(f.chain.Shards), minPageBytes)
		f.mu.Unlock()
		q := wire.ChangeRequest{Shard: shard, After: p.Index, Skip: p.Skip, MaxBytes: maxBytes}
		page, err := f.from.ReadChanges(limited, q)
		if err != nil {
			return 0, err
		}
		if err := f.checkCluster(formatCluster(page.Cluster)); err != nil {
			return 0, err
		}
		defer func() { clear(changes) }() // they refer to the page
		if changes, err = wire.ShardChanges(changes[:0], page.Changes); err != nil {
			return 0, err
		}
		f.awaitTiming(ctx, p, page, changes)
		f.mu.Lock()
		defer f.mu.Unlock()
		if err := f.checkChildren(shard, page); err != nil {
			return 0, err
		}
		known := len(f.chain.Shards)
		f.addPage(i, page, changes)
		for child := known; child < len(f.chain.Shards); child++ {
			f.followShard(ctx, child)
		}
		return pauseAfter(page), nil
	}
	f.work.Go(func() error { return f.repeat(ctx, shard, nil, poll) })
}

// checkChildren returns an error if a shard lacks a split that the archive has. The caller holds mu.
func (f *follower) checkChildren(shard sharding.Shard, page *wire.ChangePage) error {
	for i := range f.chain.Shards {
		p := &f.chain.Shards[i]
		if p.Parent == shard && page.Complete && !slices.ContainsFunc(page.Children, func(c wire.Child) bool { return c.Shard == p.Shard && c.Born == p.SplitIndex }) {
			return fmt.Errorf("%w: this one lacks shard %d, as if its volumes had been restored from before a split", ErrOtherCluster, p.Shard)
		}
	}
	return nil
}

func pauseAfter(page *wire.ChangePage) time.Duration {
	switch {
	case !page.Complete:
		return 0
	case len(page.Changes) > 0:
		return busyPause - time.Since(page.Sent)
	}
	return idlePause
}

// addPage adds the changes of a page to the open segment, and advances the shard's position. The caller holds mu.
func (f *follower) addPage(i int, page *wire.ChangePage, changes []wire.ShardChange) {
	p := &f.chain.Shards[i]
	f.addPageClock(p, page)
	cause := p.missed(page)
	if cause == "" {
		f.addChanges(p, page, changes)
	} else {
		f.noteGap(p, cause)
	}
	// The position keeps its term while changes of an earlier term than the page's may be left.
	switch {
	case page.Complete:
		f.adoptTerm(p, page.Term, page.Now)
	case cause != "", len(changes) > 0 && changes[len(changes)-1].Term == page.Term:
		f.adoptTerm(p, page.Term, page.NextTime)
	}
	p.Index, p.Time = page.Next, page.NextTime
	if cause != "" || page.Complete || len(changes) > 0 { // a lagging replica may end before the divided entry
		p.Skip = page.Partial
	}
	parent := *p
	if page.Complete {
		p.Until = max(p.Until, f.clock.at(page.Sent))
	}
	f.addChildren(i, &parent, page.Children)
	if f.open.bytes >= fullSegmentBytes {
		f.due.Raise()
	}
}

// missed returns why a page does not continue at a position, or "" if it does.
func (p *Position) missed(page *wire.ChangePage) Cause {
	switch {
	case page.Term < p.Term, page.Gone && page.Next < p.Index:
		return CauseRollback
	case page.Gone && page.Restarted:
		return CauseRestart
	case page.Gone:
		return CauseOverflow
	case p.Time != 0 && page.AfterTime != p.Time: // restored volumes may reach the same index with other entries
		return CauseRollback
	}
	return ""
}

// addChanges adds changes to the open segment. Those of one entry get one moment. The caller holds mu.
func (f *follower) addChanges(p *Position, page *wire.ChangePage, changes []wire.ShardChange) {
	var ttlFrom Moment
	end := 0 // the index after the last change with the current shard time
	for j := range changes {
		c := &changes[j]
		if j == end {
			s, at := f.boundsOf(c, p, page), p.Last
			for ; end < len(changes) && changes[end].Time == c.Time && changes[end].Term == c.Term; end++ {
				at = max(at, f.timing.created[changes[end].Bucket])
			}
			if j > 0 || p.Skip == 0 { // otherwise the previous page has dated the entry
				dated := f.date(p.Shard, s)
				f.noteWrite(s.earliest, dated)
				p.Last = max(at, dated)
			}
			// No pair may expire early. Last is in the future while the clock is behind the archive.
			ttlFrom = max(min(p.Last, f.clock.at(page.Received)), s.latest)
		}
		pair := Pair{Key: c.Key, Value: c.Value, Type: c.Type, Expires: expiry(ttlFrom, c.Left)}
		f.open.add(&Change{At: p.Last, Bucket: c.Bucket, Deleted: c.Deleted, Pair: pair})
	}
}

// noteGap records that changes after a shard's position were missed. The caller holds mu.
func (f *follower) noteGap(p *Position, cause Cause) {
	if p.Index == wire.FromNow { // the archive has just begun
		f.chain.openGap(p.Slots, p.Until)
		return
	}
	f.gaps.Add(1)
	f.reportGap(p.Until, cause, fmt.Sprintf("missed changes of shard %d, and will read it again", p.Shard))
	gaps := len(f.chain.Gaps)
	f.chain.openGap(p.Slots, p.Until)
	if len(f.chain.Gaps) > gaps {
		f.chain.Gaps[gaps].Cause = cause
	}
}

// addChildren adds the shards that were split off a parent. They begin at the parent's Until before this page,
// because they have taken writes since. A page ends at a split, so the parent's Last is not after it. The caller holds mu.
func (f *follower) addChildren(i int, parent *Position, children []wire.Child) {
	for _, c := range children {
		if slices.ContainsFunc(f.chain.Shards, func(p Position) bool { return p.Shard == c.Shard }) {
			continue
		}
		slots := &f.chain.Shards[i].Slots
		slots.Last = min(slots.Last, c.Slots.First-1)
		f.chain.Shards = append(f.chain.Shards, Position{Shard: c.Shard, Slots: c.Slots, Parent: parent.Shard, SplitIndex: c.Born, Index: c.Born, Until: parent.Until, Last: parent.Last})
	}
}

package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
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

// This file reads the cluster for a follower: one goroutine polls each shard, and one the catalogue.

const (
	// busyPause is the time between two polls of a shard that changes. A new leader has only a fraction of a second
	// of changes under full load, so the follower must not be further behind.
	busyPause = 100 * time.Millisecond
	// idlePause is the time between other polls. It also bounds the error in the moment of a catalogue.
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

// repeat calls poll until ctx ends or the failure is permanent. It reports each outage once.
func (f *follower) repeat(ctx context.Context, what string, poll func(context.Context) (pause time.Duration, err error)) error {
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
		wait.For(ctx, pause)
	}
	return nil
}

// followShard starts polling the shard with an index in Chain.Shards. The caller holds mu.
func (f *follower) followShard(ctx context.Context, i int) {
	shard := f.chain.Shards[i].Shard
	var changes []wire.ShardChange
	poll := func(limited context.Context) (time.Duration, error) {
		f.mu.Lock()
		after := f.chain.Shards[i].Index
		maxBytes := max(allPagesBytes/len(f.chain.Shards), minPageBytes)
		f.mu.Unlock()
		page, err := f.from.ShardChanges(limited, shard, after, maxBytes)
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
	f.work.Go(func() error { return f.repeat(ctx, fmt.Sprintf("shard %d", shard), poll) })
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
	minOffset, maxOffset := p.offsets(page)
	// A cluster whose volumes were restored has the same ID, and may reach the same index with other entries.
	rolledBack := page.Term < p.Term || p.Time != 0 && page.AfterTime != p.Time
	missed := page.Gone || rolledBack
	if missed {
		changes = nil
		f.noteGap(p)
	}
	var at, ttlFrom Moment
	for j := range changes {
		c := &changes[j]
		if j == 0 || c.Time != changes[j-1].Time || c.Term != changes[j-1].Term {
			earliest, latest := p.span(c, page, minOffset, maxOffset)
			at = max(f.chain.momentIn(earliest, latest), p.Last)
			p.Last = at
			ttlFrom = max(at, latest) // so that no pair expires early, even if its moment is the middle of a gap
		}
		f.open.add(&Change{At: at, Bucket: c.Bucket, Deleted: c.Deleted, Pair: Pair{Key: c.Key, Value: c.Value, Type: c.Type, Expires: expiry(ttlFrom, c.Left)}})
	}
	// The old bounds stay while entries are left that they may apply to.
	if missed || page.Complete || page.Term != p.Term && len(changes) > 0 && changes[len(changes)-1].Term == page.Term {
		p.Term = page.Term
		p.MinOffset, p.MaxOffset = minOffset, maxOffset
	}
	p.Index, p.Time = page.Next, page.NextTime
	parent := *p
	if page.Complete {
		p.Until = max(p.Until, MomentOf(page.Sent))
	}
	f.addChildren(i, &parent, page.Children)
	if f.open.bytes >= fullSegmentBytes {
		f.due.Raise()
	}
}

// noteGap records that changes after a shard's position were missed. The caller holds mu.
func (f *follower) noteGap(p *Position) {
	if p.Index != wire.FromNow { // otherwise the archive has just begun
		f.gaps.Add(1)
		f.Note(fmt.Sprintf("missed changes of shard %d after %s: later moments cannot be restored until the shard has been read again", p.Shard, p.Until))
	}
	f.chain.openGap(p.Slots, p.Until)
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

// offsets returns the bounds of the difference between moments and shard time in a page's term. Each request bounds
// it, and the bounds of earlier requests make up for a slow one.
func (p *Position) offsets(page *wire.ChangePage) (minOffset, maxOffset Moment) {
	minOffset = MomentOf(page.Sent) - Moment(page.Now) - 1 // both clocks round down
	maxOffset = MomentOf(page.Received) - Moment(page.Now) + 1
	switch {
	case page.Term != p.Term:
		return minOffset, maxOffset
	case minOffset <= p.MaxOffset && p.MinOffset <= maxOffset:
		return max(minOffset, p.MinOffset), min(maxOffset, p.MaxOffset)
	}
	// A clock has drifted or jumped since the last complete page, so a change may have any offset between the two.
	return min(minOffset, p.MinOffset), max(maxOffset, p.MaxOffset)
}

// span returns the earliest moment at which a change may have been acknowledged, and the latest at which its call
// may have begun. Shard time stands still between two leaders, so the offset grows from term to term.
func (p *Position) span(c *wire.ShardChange, page *wire.ChangePage, minOffset, maxOffset Moment) (earliest, latest Moment) {
	appended := Moment(c.Time)
	switch {
	case c.Term == 0:
		return p.Until, MomentOf(page.Received)
	case c.Term == page.Term:
		earliest, latest = appended+minOffset, appended+maxOffset
	case c.Term == p.Term:
		earliest, latest = appended+p.MinOffset, appended+p.MaxOffset
	case p.Term != 0: // a term in which no leader was asked
		earliest, latest = appended+p.MinOffset, appended+maxOffset
	default:
		latest = appended + maxOffset
	}
	return max(earliest, p.Until), latest
}

// followCatalogue polls the buckets and users.
func (f *follower) followCatalogue(ctx context.Context) error {
	var known *client.Catalogue
	var digest []byte
	var size int
	var clockBehind bool
	return f.repeat(ctx, "the buckets and users", func(ctx context.Context) (time.Duration, error) {
		current, sent, err := f.from.PollCatalogue(ctx, known, f.latest())
		if err != nil {
			return 0, err
		}
		received := time.Now()
		if current != known {
			text, err := json.Marshal(current)
			if err != nil {
				return 0, err
			}
			sum := sha256.Sum256(text)
			known = current
			digest, size = sum[:], len(text)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.catalogue, f.catalogueBytes = current, size
		wasBehind := clockBehind
		clockBehind = MomentOf(sent) < f.chain.CatalogueUntil-tolerance
		if clockBehind && !wasBehind {
			f.Note(fmt.Sprintf("this machine's clock is behind the archive: new changes cannot be restored until it reaches %s", f.chain.CatalogueUntil))
		}
		if c := f.chain; !bytes.Equal(digest, c.CatalogueDigest) {
			c.CatalogueDigest = digest
			f.catalogueChanged = c.momentIn(c.CatalogueUntil, MomentOf(received))
			f.addCatalogue(f.catalogueChanged)
		}
		f.chain.CatalogueUntil = max(f.chain.CatalogueUntil, MomentOf(sent))
		return idlePause, nil
	})
}

// addCatalogue adds the current catalogue to the open segment. The caller holds mu.
func (f *follower) addCatalogue(at Moment) {
	buckets, users := fromCatalogue(f.catalogue)
	f.open.manifest.Catalogues = append(f.open.manifest.Catalogues, Catalogue{At: at, Buckets: buckets, Users: users})
	f.open.bytes += f.catalogueBytes
	f.chain.CatalogueIn = f.chain.Number
}

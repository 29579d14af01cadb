package backup

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// This file decides when the backup process writes a base, and writes it.

const (
	// minReplayBytes is replayed within seconds, so it is not worth a new base, however small the cluster is.
	minReplayBytes = 256 << 20
	// maxBases bounds the bases that one restore reads.
	maxBases = 32
	// stalledAfter is how far a shard must be behind the others to count as unavailable. Elections
	// are shorter.
	stalledAfter Moment = 30_000
)

// canStartBase reports whether no base is being written, and each shard has the position that it
// needs before it is scanned. The caller holds mu.
func (f *follower) canStartBase() bool {
	return !f.scanning && f.catalogue != nil && f.chain.completeUntil() > 0
}

// baseIsUrgent reports whether new moments cannot be restored until a base is written that could
// start now.
func (f *follower) baseIsUrgent() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.canStartBase() && (slices.ContainsFunc(f.chain.Gaps, Gap.isOpen) || f.found.Load().needsBase(f.chain))
}

// startBase starts writing a base if one is due. The open segment must be empty: the base replaces everything in
// earlier segments, whatever they lack. The caller holds mu.
func (f *follower) startBase(ctx context.Context) {
	c := f.chain
	if !f.canStartBase() {
		return
	}
	full, missing := f.dueBase()
	if !full && len(missing) == 0 {
		f.measureData(ctx)
		return
	}
	if full {
		missing = nil
		f.addCatalogue(max(c.CatalogueUntil, f.catalogueChanged)) // earlier segments may be deleted
	}
	f.scanning = true
	b := Base{Name: baseName(c.Number), Segment: c.Number, Written: c.Written}
	f.work.Go(func() error {
		err := f.writeBase(ctx, &b, missing)
		if err != nil && ctx.Err() == nil {
			f.noteIfFull(err)
			f.Note(fmt.Sprintf("cannot write %s, and will try again: %v", f.to.path(b.Name), err))
			wait.For(ctx, lastPause)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.scanning = false
		if err == nil {
			b.Ready = max(f.clock.now(), f.chain.newestChange()) + tolerance // the clock may have gone back
			f.chain.addBase(b)
		}
		return nil
	})
}

// dueBase reports whether a full base is due, and returns the slots of open gaps. The caller holds mu.
func (f *follower) dueBase() (full bool, missing []sharding.Range) {
	c := f.chain
	slots := 0
	for _, g := range c.Gaps {
		if g.isOpen() {
			missing = append(missing, g.Slots)
			slots += g.Slots.Slots()
		}
	}
	if len(c.Bases) == 0 || len(c.Bases) >= maxBases {
		return true, missing
	}
	// A base with an unavailable shard would fail, and so keep the gaps of the other shards open.
	available := slices.DeleteFunc(slices.Clone(missing), c.isStalled)
	if len(available) > 0 && c.isStalled(sharding.Range{Last: sharding.Slots - 1}) {
		return false, available
	}
	if slots > sharding.Slots/2 || f.found.Load().needsBase(c) {
		return true, missing
	}
	if len(missing) > 0 { // a partial base closes the gaps sooner
		return false, missing
	}
	last := c.Bases[0]
	// While a cluster grows, as in an import, a new base would be as large as everything that it replaces.
	slowReplay := f.replayOutweighsBase() && f.measuredAt > last.Written && last.Bytes+f.measuredAt-last.Written > 2*f.dataBytes
	// Retention can delete nothing after the last full base.
	outdated := f.KeepFor > 0 && f.clock.now()-last.Ready > Moment(f.KeepFor.Milliseconds())
	return slowReplay || outdated, nil
}

// isStalled reports whether a shard with some of the slots is far behind the others.
func (c *Chain) isStalled(slots sharding.Range) bool {
	limit := c.newestChange() - stalledAfter
	return slices.ContainsFunc(c.Shards, func(p Position) bool { return p.Until < limit && overlap(p.Slots, slots) })
}

// replayOutweighsBase reports whether the changes after the full base are larger than it. The caller holds mu.
func (f *follower) replayOutweighsBase() bool {
	last := f.chain.Bases[0]
	return f.chain.Written-last.Written > max(last.Bytes, f.minReplayBytes)
}

// measureData starts asking the nodes how much data they have, if that decides about a new base. The caller holds mu.
func (f *follower) measureData(ctx context.Context) {
	if !f.replayOutweighsBase() || f.measuring {
		return
	}
	f.measuring = true
	written := f.chain.Written
	f.work.Go(func() error {
		size, err := expectedSize(ctx, f.from)
		if err != nil || size == unknownSize { // the changes decide alone
			size = 0
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.dataBytes, f.measuredAt = size/2, written // the expected size allows for twice the data
		f.measuring = false
		return nil
	})
}

// writeBase writes the shards that have some of the slots, or all shards if there are no slots.
func (f *follower) writeBase(ctx context.Context, b *Base, slots []sharding.Range) error {
	what := "a full backup"
	if slots != nil {
		what = "the shards whose changes were missed"
	}
	f.Note(fmt.Sprintf("writing %s to %s", what, f.to.path(b.Name)))
	return f.to.storeBase(ctx, b, f.cluster, func(to io.Writer) error {
		if err := expectSize(ctx, f.from, to); err != nil {
			return err
		}
		m, err := f.make(ctx, clockedCluster{f.from, f.clock}, to, slots)
		if err != nil {
			return err
		}
		b.Slots = m.Slots
		_, b.Bytes = m.Pairs()
		return f.checkCluster(m.Cluster)
	})
}

// groupsWith returns the shards that have some of the slots, or all shards if there are no slots.
func groupsWith(m *sharding.Map, slots []sharding.Range) []sharding.Group {
	return slices.DeleteFunc(slices.Clone(m.Groups), func(g sharding.Group) bool {
		return slots != nil && !slices.ContainsFunc(slots, func(r sharding.Range) bool { return overlap(r, g.Range) })
	})
}

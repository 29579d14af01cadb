package backup

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// This file decides when a follower writes a base, and writes it.

const (
	// minReplayBytes is replayed within seconds, so it is not worth a new base, however small the cluster is.
	minReplayBytes = 256 << 20
	// maxBases bounds the bases that one restore reads.
	maxBases = 32
)

// startBase starts writing a base if one is due. The open segment must be empty: the base replaces everything in
// earlier segments, whatever they lack. The caller holds mu.
func (f *follower) startBase(ctx context.Context) {
	c := f.chain
	if f.scanning || f.catalogue == nil || c.Until == 0 { // each shard needs a position before it is scanned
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
			f.Note(fmt.Sprintf("cannot write %s, and will try again: %v", f.to.path(b.Name), err))
			wait.For(ctx, lastPause)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.scanning = false
		if err == nil {
			b.Ready = max(MomentOf(time.Now()), f.chain.newestChange()) + tolerance // the clock may have gone back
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
	if len(c.Bases) == 0 || len(c.Bases) >= maxBases || slots > sharding.Slots/2 {
		return true, missing
	}
	if len(missing) > 0 { // a partial base closes the gaps sooner
		return false, missing
	}
	last := c.Bases[0]
	// While a cluster grows, as in an import, a new base would be as large as everything that it replaces.
	slowReplay := f.replayOutweighsBase() && f.measuredAt > last.Written && last.Bytes+f.measuredAt-last.Written > 2*f.dataBytes
	outdated := f.KeepFor > 0 && time.Since(last.Ready.Time()) > f.KeepFor // nothing after it can be deleted
	return slowReplay || outdated, nil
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
	return f.to.write(ctx, b.Name, &Manifest{Cluster: f.cluster}, func(to io.Writer) error {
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
		return slots != nil && !slices.ContainsFunc(slots, func(r sharding.Range) bool { return r.First <= g.Range.Last && g.Range.First <= r.Last })
	})
}

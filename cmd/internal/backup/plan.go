package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/manykv/manykv/sharding"
)

// ErrNoMoment means that an archive does not have the requested moment.
var ErrNoMoment = errors.New("nothing was restored")

// plan is the files and changes that a restore reads.
type plan struct {
	at    Moment    // the moment to restore, or the newest moment of any part
	bases []Base    // the bases to read, from old to new
	last  *Manifest // the manifest of the last segment to replay

	omitted Moment // the newest write that planLatest omits because a shard is behind, or 0

	// Only planEachShard sets these.
	parts []shardPlan // the plans of the shards, sorted by slot
	reach []Reach     // how far each shard is restored, sorted by shard
}

// shardPlan restores a shard to a moment of its own.
type shardPlan struct {
	slots sharding.Range
	base  Base
	at    Moment
}

// Reach tells how far a shard is restored. Shard 0 has the buckets and users.
type Reach struct {
	Shard sharding.Shard `json:"shard"`
	Until time.Time      `json:"until"` // the moment to which the shard is restored
}

// plan finds the files for a moment.
func (a *Archive) plan(ctx context.Context, at Moment) (*plan, error) {
	return a.planWith(ctx, func(inv *inventory) (*plan, error) { return a.planMoment(ctx, inv, at) })
}

// planLatest plans the latest moment that all shards have reached. It fails if that moment has lost
// its files, because only the user can accept an older one.
func (a *Archive) planLatest(ctx context.Context) (*plan, error) {
	return a.planWith(ctx, func(inv *inventory) (*plan, error) {
		c := inv.newest.Chain
		if inv.endIsLost() {
			return nil, inv.refusal(c.Until + 1)
		}
		p, err := a.planMoment(ctx, inv, max(latestOf(inv.promised()), latestOf(inv.periods)))
		if err != nil {
			return nil, err
		}
		for i := range c.Shards {
			// Shards are polled at different times, so some are always a little ahead.
			if s := &c.Shards[i]; s.Last > p.at && max(s.Until, s.Last) > p.at+tolerance {
				p.omitted = max(p.omitted, s.Last)
			}
		}
		return p, nil
	})
}

// planWith returns the plan that choose derives from the inventory. If one of its bases turns out
// to be unreadable, it tries again without that base.
func (a *Archive) planWith(ctx context.Context, choose func(*inventory) (*plan, error)) (*plan, error) {
	for {
		inv, err := a.inventory(ctx)
		if err != nil {
			return nil, err
		}
		p, err := choose(inv)
		if errors.Is(err, errNewDamage) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if readable, err := a.probeBases(ctx, p.bases); readable || err != nil {
			return p, err
		}
	}
}

func (a *Archive) planMoment(ctx context.Context, inv *inventory, at Moment) (*plan, error) {
	i := slices.IndexFunc(inv.spans, func(s span) bool { return s.from <= at && at <= s.to })
	if i < 0 || !hasMoment(inv.periods, at) {
		return nil, inv.refusal(at)
	}
	s := &inv.spans[i]
	_, last, err := a.search(ctx, s.bases[0].Segment, s.run.end.Chain.Number-1, at)
	return &plan{at: at, bases: s.bases, last: cmp.Or(last, s.run.end)}, err
}

// endIsLost reports whether the newest segment is unreadable, so that nobody knows how far the
// archive went.
func (inv *inventory) endIsLost() bool { return inv.lastLoss().number > inv.newest.Chain.Number }

// refusal explains why a moment cannot be restored, and names the nearest ones that can.
func (inv *inventory) refusal(at Moment) error {
	periods := inv.periods
	var where string
	switch next := sort.Search(len(periods), func(i int) bool { return periods[i].From.After(at.Time()) }); {
	case len(inv.losses) > 0 && len(periods) == 0:
		return fmt.Errorf("%w, so no moment can be restored", inv.lastLoss().err)
	case len(periods) == 0:
		where = "the archive's first full backup is not complete yet"
	case next == 0:
		where = fmt.Sprintf("%s is before the earliest moment of the archive, %s", at, MomentOf(periods[0].From))
	case next == len(periods):
		where = fmt.Sprintf("%s is after the latest moment of the archive, %s", at, latestOf(periods))
	default:
		where = fmt.Sprintf("the archive has a gap at %s; the nearest moments are %s and %s",
			at, MomentOf(periods[next-1].To), MomentOf(periods[next].From))
	}
	if hasMoment(inv.promised(), at) || at > inv.newest.Chain.Until && inv.endIsLost() {
		for _, l := range slices.Backward(inv.losses) {
			if l.after < at {
				return fmt.Errorf("%w, so %s", l.err, where)
			}
		}
	}
	return fmt.Errorf("%w: %s", ErrNoMoment, where)
}

// planEachShard plans the latest state of each shard, with the latest buckets and users. Those are
// states of different moments if a shard or the meta group was unavailable, or has an open gap.
func (a *Archive) planEachShard(ctx context.Context) (*plan, error) {
	return a.planWith(ctx, func(inv *inventory) (*plan, error) {
		c := inv.newest.Chain
		if inv.endIsLost() {
			return nil, inv.refusal(c.Until + 1)
		}
		p := &plan{at: c.CatalogueUntil, last: inv.newest}
		p.reach = []Reach{{Shard: sharding.Meta, Until: c.CatalogueUntil.Time()}}
		for i := range c.Shards {
			part, err := a.planShard(ctx, inv, &c.Shards[i])
			if err != nil {
				return nil, err
			}
			p.at = max(p.at, part.at)
			p.parts = append(p.parts, *part)
			p.bases = append(p.bases, part.base)
			p.reach = append(p.reach, Reach{Shard: c.Shards[i].Shard, Until: part.at.Time()})
		}
		slices.SortFunc(p.parts, func(a, b shardPlan) int { return cmp.Compare(a.slots.First, b.slots.First) })
		slices.SortFunc(p.reach, func(a, b Reach) int { return cmp.Compare(a.Shard, b.Shard) })
		p.bases = distinctBases(p.bases)
		return p, nil
	})
}

// planShard finds the newest base that exists and was ready before a shard's changes end. Skipping
// a base reopens the gaps that it has closed.
func (a *Archive) planShard(ctx context.Context, inv *inventory, s *Position) (_ *shardPlan, err error) {
	r := inv.runs[len(inv.runs)-1]
	part := &shardPlan{slots: s.Slots, at: s.Until}
	for o := outlineOf(r.end.Chain); len(o.bases) > 0; {
		for _, g := range o.openGaps {
			if overlap(g.Slots, s.Slots) {
				part.at = min(part.at, g.From)
			}
		}
		for _, b := range o.bases {
			if b.covers(s.Slots) {
				part.base = b
			}
		}
		if b := part.base; b.Segment >= r.first && b.Ready <= part.at && a.unreadable[b.Name] == nil {
			return part, nil
		}
		if o, err = a.outlineBefore(ctx, r, part.base); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%w: no full backup leads to the latest state of shard %d",
		cmp.Or(inv.lastLoss().err, ErrNoMoment), s.Shard)
}

// sourceOf returns the element of p.bases from which a key is restored, and the moment up to which
// it is.
func (p *plan) sourceOf(bucket uint64, key []byte) (*Base, Moment) {
	if len(p.bases) == 1 && p.parts == nil {
		return &p.bases[0], p.at
	}
	slot := sharding.SlotOf(sharding.Hash(bucket, key))
	if p.parts != nil {
		part := &p.parts[sort.Search(len(p.parts)-1, func(i int) bool { return p.parts[i].slots.Last >= slot })]
		return &p.bases[slices.IndexFunc(p.bases, func(b Base) bool { return b.Segment == part.base.Segment })], part.at
	}
	for i := len(p.bases) - 1; i > 0; i-- {
		if slices.ContainsFunc(p.bases[i].Slots, func(r sharding.Range) bool { return r.Contains(slot) }) {
			return &p.bases[i], p.at
		}
	}
	return &p.bases[0], p.at
}

// baseOf returns the element of p.bases from which a key is restored.
func (p *plan) baseOf(bucket uint64, key []byte) *Base {
	b, _ := p.sourceOf(bucket, key)
	return b
}

// includes reports whether a change in a segment is to be replayed.
func (p *plan) includes(segment uint64, c *Change) bool {
	b, at := p.sourceOf(c.Bucket, c.Key)
	return c.At <= at && segment >= b.Segment
}

// catalogueAt returns the buckets and users of a plan.
func (a *Archive) catalogueAt(ctx context.Context, p *plan) (*Catalogue, error) {
	for number := p.last.Chain.CatalogueIn; number > 0; {
		r, err := a.openSegment(ctx, number)
		if err != nil {
			return nil, err
		}
		r.Close()
		for _, c := range slices.Backward(r.Manifest.Catalogues) {
			if c.At <= p.at || p.parts != nil {
				return &c, nil
			}
		}
		previous, err := a.peek(ctx, number-1)
		if err != nil {
			return nil, err
		}
		number = min(previous.Chain.CatalogueIn, number-1)
	}
	return nil, damaged("no segment has the buckets at %s", p.at)
}

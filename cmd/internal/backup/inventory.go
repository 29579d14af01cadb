package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
)

// Archive.inventory decides what can be restored. Restores (plan.go), lists, verification,
// retention, and the age that the backup process reports (audit.go) all take its answer.
//
// A moment can be restored if it is in no gap, has not expired, and these files exist:
//
//   - a full base that was ready by then,
//   - each later base that has closed a gap by then, and
//   - a run of segments from the full base up to the moment, each of which continues the one before.
//
// So a lost base that closed no gap costs no moment, as long as the base before it exists. A loss
// is never recorded as a fact: a file that is put back counts again.
//
// An archive can have a million files, so the inventory lists them and reads few (runs.go), and of
// those only the unencrypted part. A listing shows neither a fork nor a truncated file. The
// inventory therefore reads the segments after Chain.Checked, which the backup process advances,
// and the files in Chain.Suspects, where that process notes what it has found. Only VerifyArchive
// and retention (basecheck.go) look for new damage in the middle of a file.

// inventory is what can be restored from an archive.
type inventory struct {
	newest  *Manifest // the manifest of the newest readable segment
	runs    []*run    // the runs of segments, from old to new
	spans   []span    // the moments whose files exist, from old to new, including gaps and expired moments
	gaps    []Gap     // the gaps of all runs, with open ones closed after their segment
	periods []Period  // the moments that can be restored, from old to new
	losses  []loss    // the lost files that had not expired, from old to new
}

// span is the moments that are restored from the same bases, including both ends.
type span struct {
	from, to Moment
	bases    []Base // the full base, and the partial ones after it
	run      *run
}

// loss is a file that is missing, unreadable, or part of a fork.
type loss struct {
	number uint64 // the number in the file's name
	after  Moment // a moment up to which no restore needs the file
	err    error
}

// errNewDamage means that a file has turned out to be unreadable, so that earlier conclusions may
// be wrong.
var errNewDamage = errors.New("another file is damaged")

// inventory returns what can be restored. It returns ErrDamaged only if no segment can be read.
func (a *Archive) inventory(ctx context.Context) (*inventory, error) {
	for a.taken == nil {
		inv, err := a.takeInventory(ctx)
		if err != nil && !errors.Is(err, errNewDamage) {
			return nil, err
		}
		a.taken = inv
	}
	return a.taken, nil
}

func (a *Archive) takeInventory(ctx context.Context) (*inventory, error) {
	runs, losses, err := a.findRuns(ctx)
	if err != nil {
		return nil, err
	}
	inv := &inventory{newest: runs[len(runs)-1].end, runs: runs, losses: losses}
	if _, err := a.probeBases(ctx, inv.newest.Chain.Bases); err != nil {
		return nil, err
	}
	for _, r := range runs {
		if err := a.addSpans(ctx, inv, r); err != nil {
			return nil, err
		}
		if err := a.addGaps(ctx, inv, r); err != nil {
			return nil, err
		}
	}
	// The latest moment stays, however old it is.
	inv.periods = inv.periodsFrom(min(inv.newest.Chain.keptFrom(), latestOf(inv.periodsFrom(1))))

	needed := a.firstUnexpired(inv)
	inv.losses = slices.DeleteFunc(inv.losses, func(l loss) bool { return l.number < needed })
	slices.SortStableFunc(inv.losses, func(a, b loss) int { return cmp.Compare(a.number, b.number) })
	return inv, nil
}

// firstUnexpired returns a number below which files serve only expired moments, or 0.
func (a *Archive) firstUnexpired(inv *inventory) (number uint64) {
	if promised := inv.promised(); len(promised) > 0 {
		if s := inv.spanFrom(MomentOf(promised[0].From)); s != nil {
			number = s.bases[0].Segment
		}
	}
	for _, s := range inv.spans {
		if a.markerWasRemoved(s.bases[0]) {
			number = max(number, s.bases[0].Segment)
		}
	}
	return number
}

// addSpans adds the moments for which a run has all files, and the bases that it lacks.
func (a *Archive) addSpans(ctx context.Context, inv *inventory, r *run) error {
	all, err := a.basesOf(ctx, r)
	if err != nil {
		return err
	}
	var usable []Base
	var from Moment
	for i, b := range all {
		switch lost := a.unreadable[b.Name]; {
		case lost != nil:
			inv.losses = append(inv.losses, loss{number: b.Segment, after: b.Ready - 1, err: lost})
			if b.closesGap {
				usable = nil
			}
		case b.Slots == nil:
			usable = []Base{b.Base}
		case usable != nil:
			usable = append(usable, b.Base)
		}
		from = max(from, b.Ready)
		to := r.end.Chain.Until
		if i+1 < len(all) {
			to = min(to, all[i+1].Ready-1)
		}
		if usable != nil && from <= to {
			inv.spans = append(inv.spans, span{from: from, to: to, bases: usable, run: r})
		}
	}
	return nil
}

// addGaps adds the gaps of a run. Its last segment usually has them all; earlier ones have those
// that it has dropped.
func (a *Archive) addGaps(ctx context.Context, inv *inventory, r *run) error {
	for c := r.end.Chain; ; {
		known := c.gapsKnownFrom()
		for _, g := range c.Gaps {
			if g.isOpen() || g.To > known {
				inv.gaps = append(inv.gaps, Gap{From: g.From, To: cmp.Or(g.To, c.Until+1)})
			}
		}
		first := slices.IndexFunc(inv.spans, func(s span) bool { return s.run == r })
		if first < 0 || known <= inv.spans[first].from {
			return nil
		}
		before, at, err := a.search(ctx, r.first, c.Number-1, known)
		if err != nil {
			return err
		}
		earlier := cmp.Or(at, before)
		if earlier == nil {
			inv.gaps = append(inv.gaps, Gap{From: inv.spans[first].from - 1, To: known})
			return nil
		}
		c = earlier.Chain
		if c.Until < known { // no segment vouches for the moments in between
			inv.gaps = append(inv.gaps, Gap{From: c.Until, To: known})
		}
	}
}

// periodsFrom returns the moments from first on that have their files and are in no gap.
func (inv *inventory) periodsFrom(first Moment) []Period {
	gaps := slices.Clone(inv.gaps)
	var last Moment
	for _, s := range inv.spans {
		gaps = append(gaps, Gap{From: last, To: s.from})
		last = max(last, s.to)
	}
	return periodsBetween(max(first, 1), last, gaps)
}

// promised returns the moments that could be restored if no file were lost.
func (inv *inventory) promised() []Period {
	c := inv.newest.Chain
	if len(c.Bases) == 0 {
		return nil
	}
	return periodsBetween(c.keptFrom(), c.Until, inv.gaps)
}

// spanFrom returns the last span that begins at or before a moment, or nil.
func (inv *inventory) spanFrom(at Moment) *span {
	for i := len(inv.spans) - 1; i >= 0; i-- {
		if inv.spans[i].from <= at {
			return &inv.spans[i]
		}
	}
	return nil
}

// lastLoss returns the newest loss, or the zero value.
func (inv *inventory) lastLoss() loss {
	if len(inv.losses) == 0 {
		return loss{}
	}
	return inv.losses[len(inv.losses)-1]
}

// Periods returns the ID of the archive's cluster and the moments that can be restored, from old to
// new. If a file is lost that had not expired, it returns ErrDamaged beside them.
func (a *Archive) Periods(ctx context.Context) (cluster string, _ []Period, err error) {
	inv, err := a.inventory(ctx)
	if err != nil {
		return "", nil, err
	}
	return inv.newest.Cluster, inv.periods, inv.lastLoss().err
}

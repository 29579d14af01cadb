package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"
)

// Archive is the files of a continuous backup, as they were when it was opened. chain.go describes them.
type Archive struct {
	place    *Place
	names    []string // sorted, and so by number
	segments []uint64 // sorted; never empty
}

// Archive lists the archive in a directory. It returns ErrNone if there is none.
func (p *Place) Archive(ctx context.Context) (*Archive, error) {
	if !p.IsDir() {
		return nil, fmt.Errorf("%w made with --follow: %s is not a directory", ErrNone, p.text)
	}
	names, err := p.storage.list(ctx, archivePrefix)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	a := &Archive{place: p}
	for _, name := range names {
		number, isSegment := parseArchiveName(name)
		if number > 0 {
			a.names = append(a.names, name)
		}
		if isSegment {
			a.segments = append(a.segments, number)
		}
	}
	if len(a.segments) == 0 {
		return nil, fmt.Errorf("%w made with --follow in %s", ErrNone, p.text)
	}
	return a, nil
}

// peek returns the unencrypted part of a segment's manifest.
func (a *Archive) peek(ctx context.Context, number uint64) (*Manifest, error) {
	m, err := a.place.peek(ctx, segmentName(number))
	if err != nil {
		return nil, a.ifMissing(segmentName(number), err)
	}
	return m, a.checkNumber(m, number)
}

func (a *Archive) checkNumber(m *Manifest, number uint64) error {
	if m.Chain == nil || m.Chain.Number != number {
		return damaged("%s has the content of another file", a.place.path(segmentName(number)))
	}
	return nil
}

// ifMissing turns the error for a file that does not exist, or is no backup, into ErrDamaged.
func (a *Archive) ifMissing(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrNone) {
		return damaged("%s is missing", a.place.path(name))
	}
	if errors.Is(err, errNoBackup) {
		return damaged("%w", err)
	}
	return err
}

func (a *Archive) newest(ctx context.Context) (*Manifest, error) {
	return a.peek(ctx, a.segments[len(a.segments)-1])
}

// search returns the intact segments before and at the first one for which reached is true; either may be nil. It
// skips damaged segments, which matter only to the moments that need them.
func (a *Archive) search(ctx context.Context, reached func(*Chain) bool) (before, at *Manifest, err error) {
	sort.Search(len(a.segments), func(i int) bool {
		for ; i < len(a.segments) && err == nil; i++ {
			m, failure := a.peek(ctx, a.segments[i])
			switch {
			case errors.Is(failure, ErrDamaged):
			case failure != nil:
				err = failure
			case reached(m.Chain):
				at = m
				return true
			default:
				before = m
				return false
			}
		}
		return true
	})
	return before, at, err
}

// basesAt returns the newest bases that have no change after a moment, the full one first.
func (a *Archive) basesAt(ctx context.Context, at Moment) ([]Base, error) {
	m, _, err := a.search(ctx, func(c *Chain) bool { return len(c.Bases) > 0 && c.Bases[len(c.Bases)-1].Ready > at })
	if m == nil || err != nil {
		return nil, err
	}
	return m.Chain.Bases, nil
}

// Periods returns the ID of the archive's cluster and the moments that can be restored, from old to new. It reads
// few files. If it notices that one is missing, it returns ErrDamaged beside the periods.
func (a *Archive) Periods(ctx context.Context) (cluster string, _ []Period, err error) {
	m, err := a.newest(ctx)
	if err != nil {
		return "", nil, err
	}
	periods := m.Chain.periods()
	if len(periods) == 0 {
		return m.Cluster, nil, nil
	}
	oldest, err := a.basesAt(ctx, MomentOf(periods[0].From))
	if err == nil {
		err = a.checkPresent(append(oldest, m.Chain.Bases...), m.Chain.Number)
	}
	return m.Cluster, periods, err
}

// checkPresent returns ErrDamaged unless the directory has some bases, and the segments from the first of them up to last.
func (a *Archive) checkPresent(bases []Base, last uint64) error {
	if len(bases) == 0 {
		return damaged("the oldest files of %s are missing", a.place.text)
	}
	for _, b := range bases {
		if _, found := slices.BinarySearch(a.names, b.Name); !found {
			return damaged("%s is missing", a.place.path(b.Name))
		}
	}
	for number := bases[0].Segment; number <= last; number++ {
		if _, found := slices.BinarySearch(a.segments, number); !found {
			return damaged("%s is missing", a.place.path(segmentName(number)))
		}
	}
	return nil
}

// ErrNoMoment means that an archive does not have the requested moment.
var ErrNoMoment = errors.New("nothing was restored")

// plan is the files that restore one moment.
type plan struct {
	at    Moment
	bases []Base
	last  *Manifest // of the last segment to replay
}

// plan finds the files for a moment, and checks that they exist.
func (a *Archive) plan(ctx context.Context, at Moment) (*plan, error) {
	newest, _, err := a.search(ctx, func(*Chain) bool { return false })
	if err != nil {
		return nil, err
	}
	_, last, err := a.search(ctx, func(c *Chain) bool { return c.Until >= at })
	if err != nil {
		return nil, err
	}
	if last == nil { // the moment may be in a damaged segment
		if newest, err = a.newest(ctx); err != nil {
			return nil, err
		}
	}
	if last == nil || at < max(newest.Chain.Since, 1) || slices.ContainsFunc(last.Chain.Gaps, func(g Gap) bool { return g.contains(at) }) {
		return nil, refusal(at, newest.Chain.periods())
	}
	bases, err := a.basesAt(ctx, at)
	if err != nil {
		return nil, err
	}
	return &plan{at: at, bases: bases, last: last}, a.checkPresent(bases, last.Chain.Number)
}

// refusal explains why a moment cannot be restored, and names the nearest ones that can.
func refusal(at Moment, periods []Period) error {
	if len(periods) == 0 {
		return fmt.Errorf("%w: the archive's first full backup is not complete yet", ErrNoMoment)
	}
	next := sort.Search(len(periods), func(i int) bool { return periods[i].From.After(at.Time()) })
	switch next {
	case 0:
		return fmt.Errorf("%w: %s is before the earliest moment of the archive, %s", ErrNoMoment, at, MomentOf(periods[0].From))
	case len(periods):
		return fmt.Errorf("%w: %s is after the latest moment of the archive, %s", ErrNoMoment, at, MomentOf(periods[next-1].To))
	}
	return fmt.Errorf("%w: the archive has a gap at %s; the nearest moments are %s and %s", ErrNoMoment, at, MomentOf(periods[next-1].To), MomentOf(periods[next].From))
}

// catalogueAt returns the buckets and users at the moment of a plan.
func (a *Archive) catalogueAt(ctx context.Context, p *plan) (*Catalogue, error) {
	for number := p.last.Chain.CatalogueIn; number >= p.bases[0].Segment; {
		r, err := a.openSegment(ctx, number)
		if err != nil {
			return nil, err
		}
		r.Close()
		for _, c := range slices.Backward(r.Manifest.Catalogues) {
			if c.At <= p.at {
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

func (a *Archive) openSegment(ctx context.Context, number uint64) (*Reader, error) {
	r, err := a.place.open(ctx, segmentName(number))
	if err != nil {
		return nil, a.ifMissing(segmentName(number), err)
	}
	if err := a.checkNumber(&r.Manifest, number); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (a *Archive) openBase(ctx context.Context, b Base, cluster string) (*Reader, error) {
	r, err := a.place.open(ctx, b.Name)
	if err != nil {
		return nil, a.ifMissing(b.Name, err)
	}
	m := &r.Manifest
	if _, bytes := m.Pairs(); m.Cluster != cluster || m.Chain != nil || bytes != b.Bytes || !slices.Equal(m.Slots, b.Slots) {
		r.Close()
		return nil, damaged("%s has the content of another file", a.place.path(b.Name))
	}
	return r, nil
}

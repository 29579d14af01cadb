package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/manykv/manykv/internal/wait"
)

// This file reads the few files from which inventory.go draws its conclusions.

// maxUnchecked bounds the newest segments whose links an inventory checks. It exceeds what is
// written between two audits, so it matters for archives without Chain.Checked.
const maxUnchecked = 1024

// run is a series of segments, each of which continues the one before.
type run struct {
	first uint64    // the number of the first segment
	end   *Manifest // the manifest of the last segment
}

// outline is the part of a Chain that an inventory keeps in memory.
type outline struct {
	id, previous string
	bases        []Base
	openGaps     []Gap
}

func outlineOf(c *Chain) *outline {
	o := &outline{id: c.ID, previous: c.Previous, bases: c.Bases}
	for _, g := range c.Gaps {
		if g.isOpen() {
			o.openGaps = append(o.openGaps, g)
		}
	}
	return o
}

// findRuns returns at least one run, and the losses around the runs.
func (a *Archive) findRuns(ctx context.Context) (runs []*run, losses []loss, err error) {
	if err := a.findUnlisted(ctx); err != nil {
		return nil, nil, err
	}
	newest, err := a.lastReadable(ctx, a.segments)
	if newest == nil {
		return nil, nil, cmp.Or(err, a.lossOf(a.lastSegment()))
	}
	if err := a.inspect(ctx, newest.Chain); err != nil {
		return nil, nil, err
	}
	previous := &Chain{}
	for rest := a.readableUpTo(newest.Chain.Number); len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n] == rest[n-1]+1 && !a.forksAt(rest[n]) {
			n++
		}
		r := &run{first: rest[0]}
		if r.end, err = a.lastReadable(ctx, rest[:n]); err != nil {
			return nil, nil, err
		}
		rest = rest[n:]
		if r.end == nil {
			continue
		}
		if r.first > 1 {
			losses = append(losses, loss{number: r.first - 1, after: previous.Until, err: a.lossOf(r.first - 1)})
		}
		runs, previous = append(runs, r), r.end.Chain
	}
	last := a.lastSegment()
	if len(runs) == 0 {
		return nil, nil, a.lossOf(last)
	}
	if previous.Number < last {
		losses = append(losses, loss{number: last, after: previous.Until, err: a.lossOf(last)})
	}
	return runs, losses, nil
}

// findUnlisted adds segments that the listing has skipped, as it may if they were written
// meanwhile.
func (a *Archive) findUnlisted(ctx context.Context) error {
	for i := max(1, len(a.segments)-maxUnchecked); i < len(a.segments); i++ {
		next := a.segments[i-1] + 1
		if next == a.segments[i] {
			continue
		}
		switch _, err := a.peek(ctx, next); {
		case err == nil:
			a.segments = slices.Insert(a.segments, i, next)
		case !errors.Is(err, ErrDamaged):
			return err
		}
	}
	return nil
}

// lastReadable returns the manifest of the last of some segments that can be read, or nil. Its
// steps grow after eight failures, because a lifecycle rule may have made thousands unreadable.
func (a *Archive) lastReadable(ctx context.Context, numbers []uint64) (*Manifest, error) {
	for skipped := 0; skipped < len(numbers); skipped += 1 + skipped/8 {
		number := numbers[len(numbers)-1-skipped]
		m, err := a.peek(ctx, number)
		if err == nil {
			return m, nil
		}
		if err := a.noteDamage(segmentName(number), err); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// inspect reads the unchecked segments, the suspect ones, and the segment before each base.
func (a *Archive) inspect(ctx context.Context, newest *Chain) error {
	numbers := a.beforeBases()
	for n := newest.Number; n >= max(newest.Checked, 1) && newest.Number-n < maxUnchecked; n-- {
		numbers = append(numbers, n)
	}
	a.suspected = newest.Suspects
	for _, name := range newest.Suspects {
		if number, isSegment := parseArchiveName(name); isSegment {
			numbers = append(numbers, number-1, number)
		}
	}
	return a.readOutlines(ctx, numbers)
}

// beforeBases returns the sorted numbers of the segments that precede the listed bases.
func (a *Archive) beforeBases() (numbers []uint64) {
	for _, name := range a.bases {
		number, _ := parseArchiveName(name)
		numbers = append(numbers, number-1)
	}
	return numbers
}

// readOutlines adds those of some segments that are listed to a.outlines or a.unreadable.
func (a *Archive) readOutlines(ctx context.Context, numbers []uint64) error {
	slices.Sort(numbers)
	numbers = slices.DeleteFunc(slices.Compact(numbers), func(n uint64) bool {
		_, listed := slices.BinarySearch(a.segments, n)
		return !listed || a.outlines[n] != nil || a.unreadable[segmentName(n)] != nil
	})
	for batch := range slices.Chunk(numbers, segmentsAhead) {
		found, errs := make([]*Manifest, len(batch)), make([]error, len(batch))
		wait.EachLimited(len(batch), len(batch), func(i int) { found[i], errs[i] = a.peek(ctx, batch[i]) })
		for i, number := range batch {
			if errs[i] == nil {
				a.outlines[number] = outlineOf(found[i].Chain)
			} else if err := a.noteDamage(segmentName(number), errs[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// probeBases reports whether some bases are all readable. It reads only suspects whole.
func (a *Archive) probeBases(ctx context.Context, bases []Base) (readable bool, err error) {
	readable = true
	for _, b := range bases {
		if !a.probed[b.Name] {
			err := a.place.checkBase(ctx, b, false)
			if err == nil && slices.Contains(a.suspected, b.Name) {
				err = a.verifyOnce(ctx, b)
			}
			if err := a.noteDamage(b.Name, a.ifMissing(b.Name, err)); err != nil {
				return false, err
			}
			a.probed[b.Name] = true
		}
		readable = readable && a.unreadable[b.Name] == nil
	}
	return readable, nil
}

// verifyOnce reads a whole base, unless the result is known.
func (a *Archive) verifyOnce(ctx context.Context, b Base) error {
	if err, known := a.verified[b.Name]; known {
		return err
	}
	err := a.place.checkBase(ctx, b, true)
	if err == nil || errors.Is(err, ErrDamaged) {
		a.verified[b.Name] = err
	}
	return err
}

// noteDamage remembers an ErrDamaged from reading a file, which outdates the inventory. It returns
// any other error.
func (a *Archive) noteDamage(name string, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	a.unreadable[name] = err
	a.taken = nil
	return nil
}

// readableUpTo returns the listed segments up to a number, except those that are known to be
// unreadable.
func (a *Archive) readableUpTo(last uint64) []uint64 {
	lost := make(map[uint64]bool)
	for name := range a.unreadable {
		if number, isSegment := parseArchiveName(name); isSegment {
			lost[number] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(a.segments), func(n uint64) bool { return n > last || lost[n] })
}

// forksAt reports whether a segment is known not to continue the one before it.
func (a *Archive) forksAt(number uint64) bool {
	before, at := a.outlines[number-1], a.outlines[number]
	return before != nil && at != nil && at.previous != before.id
}

// lossOf explains why a segment does not lead to the next one.
func (a *Archive) lossOf(number uint64) error {
	if a.forksAt(number + 1) {
		return a.forkError(number + 1)
	}
	name := segmentName(number)
	return cmp.Or(a.unreadable[name], a.ifMissing(name, ErrNone))
}

func (a *Archive) forkError(number uint64) error {
	return damaged("%s does not continue the file before it, as if two backup processes had written them",
		a.place.path(segmentName(number)))
}

// suspects returns the files that later inventories must read to find the same runs and bases.
func (a *Archive) suspects(inv *inventory) []string {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(a.unreadable)), func(name string) bool { return !a.lists(name) })
	for _, r := range inv.runs[1:] { // even after a hole, which a second backup process may fill
		names = append(names, segmentName(r.first))
	}
	slices.Sort(names)
	return names[max(0, len(names)-maxSuspects):]
}

// recordedBase is a base that the segments name, whether or not its file exists.
type recordedBase struct {
	Base
	closesGap bool // whether later moments need the base even if earlier bases exist
}

// basesOf returns the bases that began in a run, from old to new, and notes the missing ones in
// a.unreadable.
func (a *Archive) basesOf(ctx context.Context, r *run) (all []recordedBase, err error) {
	for bases := r.end.Chain.Bases; len(bases) > 0; {
		before, err := a.outlineBefore(ctx, r, bases[0])
		if err != nil {
			return nil, err
		}
		for _, b := range slices.Backward(bases) {
			if b.Segment < r.first {
				break
			}
			all = append(all, recordedBase{Base: b, closesGap: b.Slots != nil || len(before.openGaps) > 0})
			if a.lists(b.Name) && !slices.Contains(a.suspected, b.Name) {
				continue
			}
			if _, err := a.probeBases(ctx, []Base{b}); err != nil { // it may have been completed during the listing
				return nil, err
			}
		}
		bases = before.bases
	}
	slices.Reverse(all)
	return all, nil
}

// outlineBefore returns the state in which a base began, which is empty if the run does not have
// it. Bases are written one at a time, so it has the previous bases, and the gaps that this one was
// to close.
func (a *Archive) outlineBefore(ctx context.Context, r *run, b Base) (*outline, error) {
	if b.Segment <= r.first {
		return &outline{}, nil
	}
	if err := a.readOutlines(ctx, []uint64{b.Segment - 1}); err != nil {
		return nil, err
	}
	if o := a.outlines[b.Segment-1]; o != nil {
		return o, nil
	}
	return nil, errNewDamage
}

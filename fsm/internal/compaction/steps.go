package compaction

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
)

// A compaction takes whole tables, and all tables that overlap them. A table of an upper level spans many of
// the last one, so even a narrow range can need far more space than is free. The Compactor then cuts the upper
// tables at both ends of the range. Pebble does that without copying when it excises a key, here one that no
// row can have. Each step then needs room for about two tables.

const (
	// StepTables is how many tables make a step where the last level has none.
	StepTables = 2
	// rewrittenTables is the most tables that are worth rewriting to free the file of one.
	rewrittenTables = 4
	// stepAttempts allows for both causes that isolatedStep describes.
	stepAttempts = 3
)

// Compact moves a range to the last level. It proceeds table by table, so that each step needs little free
// space and leaves more for the next. It returns pebblefs.ErrNoRoom if a step did not fit, or if scans and streams
// stayed open on a low disk. Calls may overlap.
func (c *Compactor) Compact(ctx context.Context, r pebble.KeyRange) error {
	upper, _, err := c.tables(pebble.WithKeyRangeFilter(r.Start, r.End))
	if err != nil {
		return err
	}
	if err := c.compactSteps(ctx, r, false); err != nil || len(upper) == 0 || !c.LackRoom() {
		return err
	}
	// A table that was cut keeps its file until the parts outside the range are compacted, too.
	all := total(upper).keys
	for _, rest := range []pebble.KeyRange{{Start: all.Start, End: r.Start}, {Start: r.End, End: all.End}} {
		if bytes.Compare(rest.Start, rest.End) < 0 {
			err = errors.Join(err, c.compactSteps(ctx, rest, true))
		}
	}
	return err
}

// compactSteps is Compact. Unless alwaysCut is set, it cuts tables only while compactions lack room, because a cut
// cancels those that Pebble is running there.
func (c *Compactor) compactSteps(ctx context.Context, r pebble.KeyRange, alwaysCut bool) error {
	ends, err := c.stepEnds(r)
	if err != nil {
		return err
	}
	resume := c.PreferSteps()
	defer resume()
	start, before, skipped := r.Start, c.cfg.Gaps.Before(r.Start), error(nil)
	for _, end := range ends {
		if bytes.Compare(start, end) >= 0 {
			continue
		}
		if c.cfg.Damaged(pebble.KeyRange{Start: start, End: layout.After(end)}) {
			start, before = layout.After(end), c.cfg.Gaps.After(end)
			continue
		}
		if err := c.cfg.AwaitReaders(ctx); err != nil {
			return err
		}
		after, cut := c.cfg.Gaps.After(end), alwaysCut || c.LackRoom()
		if !cut {
			err = c.step(ctx, start, end)
		}
		if cut || pebblefs.IsNoRoom(err) {
			err = c.cutAndCompact(ctx, pebble.KeyRange{Start: start, End: end}, before, after)
		}
		switch {
		case pebblefs.IsNoRoom(err): // a later step may need less
			skipped = err
		case err != nil:
			return err
		}
		start, before = layout.After(end), after
	}
	return skipped
}

// stepEnds returns the last key of each step through a range.
func (c *Compactor) stepEnds(r pebble.KeyRange) (ends [][]byte, err error) {
	levels, err := c.db.SSTables(pebble.WithKeyRangeFilter(r.Start, r.End))
	if err != nil {
		return nil, err
	}
	last := len(levels) - 1
	for _, t := range levels[last] {
		ends = append(ends, t.Largest.UserKey)
	}
	upper := slices.Concat(levels[:last]...)
	slices.SortFunc(upper, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Largest.UserKey, b.Largest.UserKey) })
	size, step := int64(0), 0
	for _, t := range upper {
		if i, _ := slices.BinarySearchFunc(ends[:len(levels[last])], t.Largest.UserKey, bytes.Compare); i != step {
			size, step = 0, i
		}
		size += int64(t.Size)
		if size >= StepTables*c.cfg.TableBytes {
			ends, size = append(ends, t.Largest.UserKey), 0
		}
	}
	ends = slices.DeleteFunc(ends, func(end []byte) bool { return bytes.Compare(end, r.End) >= 0 })
	slices.SortFunc(ends, bytes.Compare)
	return append(ends, r.End), nil
}

// cutAndCompact cuts the tables at two gaps, and compacts the step between them. The step includes its end.
func (c *Compactor) cutAndCompact(ctx context.Context, step pebble.KeyRange, before, after []byte) error {
	if err := c.isolatedStep(ctx, step, before, after); err != nil {
		return err
	}
	return c.rewriteParts(ctx, pebble.WithKeyRangeFilter(step.Start, layout.After(step.End)))
}

// isolatedStep cuts the tables at some gaps, and runs a step. It tries again if the step has lacked room for an avoidable
// cause. One is that Pebble's own compactions were not suspended yet, so it could not use the last free space. The other
// is that a flush or a compaction has written a new table across a gap, so it was far larger than intended.
func (c *Compactor) isolatedStep(ctx context.Context, step pebble.KeyRange, gaps ...[]byte) (err error) {
	for range stepAttempts {
		for _, gap := range gaps {
			if err := c.cfg.Gaps.Cut(ctx, gap); err != nil {
				return err
			}
		}
		err = c.step(ctx, step.Start, step.End)
		if !pebblefs.IsNoRoom(err) || c.Stepping() && !slices.ContainsFunc(gaps, c.isSpanned) {
			break
		}
	}
	return err
}

// isSpanned reports whether an upper table spans a gap.
func (c *Compactor) isSpanned(gap []byte) bool {
	upper, _, err := c.tables(pebble.WithKeyRangeFilter(gap, layout.After(gap)))
	return err == nil && len(upper) > 0
}

// RewriteParts rewrites the parts of tables in the last level, each of which keeps a whole file. Cuts, restores
// and drops leave them beside their ranges.
func (c *Compactor) RewriteParts(ctx context.Context) error {
	resume := c.PreferSteps()
	defer resume()
	return c.rewriteParts(ctx)
}

func (c *Compactor) rewriteParts(ctx context.Context, filter ...pebble.SSTablesOption) error {
	levels, err := c.db.SSTables(filter...)
	if err != nil {
		return err
	}
	for _, t := range levels[len(levels)-1] {
		if !t.Virtual {
			continue
		}
		if err := c.cfg.AwaitReaders(ctx); err != nil {
			return err
		}
		err = errors.Join(err, c.rewriteBetween(ctx, c.cfg.Gaps.Before(t.Smallest.UserKey), c.cfg.Gaps.After(t.Largest.UserKey)))
	}
	return err
}

// rewriteBetween rewrites the last level between two gaps. Pebble moves a part of a table there as it is if it overlaps
// nothing, and the part then keeps the whole file. A table with a tombstone in each gap forces a real compaction.
func (c *Compactor) rewriteBetween(ctx context.Context, before, after []byte) error {
	size, err := c.db.EstimateDiskUsage(before, after)
	if err != nil || bytes.Equal(before, after) || int64(size) > rewrittenTables*c.cfg.TableBytes+c.cfg.MaxRowBytes {
		return err // an index has no gaps
	}
	if err := c.cfg.Gaps.Delete(ctx, before, after); err != nil {
		return err
	}
	return c.isolatedStep(ctx, pebble.KeyRange{Start: before, End: after})
}

package compaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
)

// Pebble prefers its own compactions to the small steps of Compact, even if they fail again and
// again. So its own are suspended while a step is waiting and compactions lack room.
//
// Pebble has no API for that. It picks a compaction before it asks the CompactionScheduler or
// checks the concurrency, so those can only hold back the steps, too. It avoids the tables of a
// failed compaction, but not in L0. Reopening it needs a flush, and so room. That leaves changing
// its private copy of the options. If a version of Pebble has none, the store works without
// suspending: steps time out, and a full disk may need more space to recover.
// TestAStoreCompactsItsWayOut in package fsm fails with such a version.

const (
	// failureLasts is how long a failed compaction counts. Pebble avoids its tables for as long.
	failureLasts = 30 * time.Second
	// stepTimeout limits a step if Pebble's own compactions cannot be suspended.
	stepTimeout = time.Minute
)

// optionsOf returns the field opts of a struct, or nil if it has no such field of the right type.
func optionsOf[T any](db *T) *pebble.Options {
	for field, value := range reflect.ValueOf(db).Elem().Fields() {
		if field.Name == "opts" && field.Type == reflect.TypeFor[*pebble.Options]() {
			return (*pebble.Options)(value.UnsafePointer())
		}
	}
	return nil
}

// LackRoom reports whether a compaction has recently failed for lack of space.
func (c *Compactor) LackRoom() bool { return c.failed.Within(failureLasts) }

// concurrency returns the least and the most compactions that may run at once.
func (c *Compactor) concurrency() (lower, upper int) {
	if c.Suspended() {
		return 1, 1
	}
	return 1, c.cfg.AtOnce
}

// Suspended reports whether Pebble starts no compactions of its own.
func (c *Compactor) Suspended() bool { return c.suspended.Load() }

// Stepping reports whether the running compaction is a step, and the only one. It may use the last free space.
func (c *Compactor) Stepping() bool { return c.stepping.Load() }

// OverflowedWithin reports whether a compaction got ENOSPC less than a period ago.
func (c *Compactor) OverflowedWithin(period time.Duration) bool { return c.overflowed.Within(period) }

// Flushed must be called from Pebble's FlushEnd event.
func (c *Compactor) Flushed() {
	c.metDamage.Store(false)
	c.update()
}

// Began must be called from Pebble's CompactionBegin event.
func (c *Compactor) Began() { c.stepping.Store(c.Suspended()) }

// Ended must be called from Pebble's CompactionEnd event.
func (c *Compactor) Ended(err error) {
	if pebble.IsCorruptionError(err) {
		c.metDamage.Store(true)
	}
	if pebblefs.IsNoRoom(err) {
		c.failed.Set()
	}
	if errors.Is(err, syscall.ENOSPC) {
		c.overflowed.Set()
	}
	c.update()
}

// update suspends or resumes Pebble's own compactions, and adapts them to the free space. Pebble calls it before it chooses the next
// one, and holds the lock under which it reads these options.
func (c *Compactor) update() {
	o := c.options.Load()
	if o == nil {
		return
	}
	c.applyShape(o)
	c.suspended.Store(true) // before manual is read, so that endManual cannot miss it
	suspend := c.manual.Load() > 0 && c.LackRoom()
	c.suspended.Store(suspend)
	// Pebble retries at once if a corrupt table is in L0, or if it cannot load its statistics. So
	// compactions pause until the next flush, and statistics until the table is gone.
	damaged := c.cfg.HasDamage()
	o.DisableTableStats = damaged
	o.DisableAutomaticCompactions = suspend || damaged && c.metDamage.Load()
	o.L0StopWritesThreshold = c.cfg.StopLayers
	if suspend || damaged { // only the steps or a repair could end a write stall, and the stall would block them
		o.L0StopWritesThreshold = math.MaxInt
	}
}

// PreferSteps announces work that compacts in steps. Until the caller resumes, a compaction that lacks room suspends
// Pebble's own, and ends a write stall.
func (c *Compactor) PreferSteps() (resume func()) {
	c.manual.Add(1)
	return c.endManual
}

// endManual resumes Pebble's own compactions after the last call that compacts in steps.
func (c *Compactor) endManual() {
	if c.manual.Add(-1) == 0 && c.suspended.Load() {
		_, _ = c.db.AsyncFlush() // its end calls update; a failure reaches the event listener
	}
}

// step has Pebble compact a range, including its end.
func (c *Compactor) step(ctx context.Context, start, end []byte) error {
	if c.options.Load() == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, stepTimeout, pebblefs.ErrNoRoom)
		defer cancel()
	}
	err := c.awaitCompaction(ctx, start, end)
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("%w: %w", pebblefs.ErrNoRoom, err)
	}
	return err
}

// awaitCompaction runs a manual compaction, which continues even if ctx ends first: see scheduler.
func (c *Compactor) awaitCompaction(ctx context.Context, start, end []byte) error {
	if err := cmp.Or(ctx.Err(), context.Cause(c.cfg.Done)); err != nil {
		return err
	}
	done := c.scheduler.startManual(func(ctx context.Context) error { return c.db.Compact(ctx, start, end, false) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-c.cfg.Done.Done():
		return context.Cause(c.cfg.Done)
	}
}

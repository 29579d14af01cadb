package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble prefers its own compactions to the small steps of compact, even if they fail again and
// again. So its own are suspended while a step is waiting and compactions lack room.
//
// Pebble has no API for that. It picks a compaction before it asks the CompactionScheduler or
// checks the concurrency, so those can only hold back the steps, too. It avoids the tables of a
// failed compaction, but not in L0. Reopening it needs a flush, and so room. That leaves changing
// its private copy of the options. If a version of Pebble has none, the store works without
// suspending: steps time out, and a full disk may need more space to recover.
// TestAStoreCompactsItsWayOut fails with such a version.

const (
	// failureLasts is how long a failed compaction counts. Pebble avoids its tables for as long.
	failureLasts = 30 * time.Second
	// stepTimeout limits a step if Pebble's own compactions cannot be suspended.
	stepTimeout = time.Minute
)

// compactionControl decides which compactions run, and how fast.
type compactionControl struct {
	atOnce    int // the most that may run
	scheduler *compactionScheduler

	options   atomic.Pointer[pebble.Options] // those that Pebble reads; nil if they are unknown
	manual    atomic.Int64                   // calls that are compacting in steps
	suspended atomic.Bool                    // Pebble starts no compactions of its own
	stepping  atomic.Bool                    // the running compaction is a step, and the only one
	gapTables atomic.Int64                   // numbers the tables of rewriteBetween
	pace      compactionPace

	regions   *regionSet  // the store's damaged regions
	metDamage atomic.Bool // a compaction has met a corrupt table since the last flush
	bypassing atomic.Bool // set while compactAroundDamage runs

	failed     timestamp // when a compaction last lacked room
	overflowed timestamp // when one last got ENOSPC
	stalled    timestamp // since when Pebble has blocked writes
}

// attach finds the options of an open Pebble.
func (c *compactionControl) attach(db *pebble.DB, logger *slog.Logger) {
	o := optionsOf(db)
	if o == nil {
		logger.Warn("this version of Pebble cannot suspend compactions: a full disk may need more space to recover")
	}
	c.options.Store(o)
}

// optionsOf returns the field opts of a struct, or nil if it has no such field of the right type.
func optionsOf[T any](db *T) *pebble.Options {
	for field, value := range reflect.ValueOf(db).Elem().Fields() {
		if field.Name == "opts" && field.Type == reflect.TypeFor[*pebble.Options]() {
			return (*pebble.Options)(value.UnsafePointer())
		}
	}
	return nil
}

// lackRoom reports whether a compaction has recently failed for lack of space.
func (c *compactionControl) lackRoom() bool { return c.failed.within(failureLasts) }

// CompactionsLackRoom reports whether a compaction has recently failed for lack of space.
func (s *Store) CompactionsLackRoom() bool { return s.compactions.lackRoom() }

// concurrency returns the least and the most compactions that may run at once.
func (c *compactionControl) concurrency() (lower, upper int) {
	if c.suspended.Load() {
		return 1, 1
	}
	return 1, c.atOnce
}

// maxCompactions returns how many compactions may run at once. They leave half of the cores to applying
// and serving. Each needs disk space and memory, so a node with little of either runs only two.
func (c Config) maxCompactions(cores int) int {
	const few = 2
	if layers, _ := c.topLevels(); layers < layersL0 {
		return few
	}
	return max(min(cores/2, 2*layersL0, int(c.WriteBufferBytes/memTableBytes)), few)
}

// began and ended are called by Pebble for each compaction.
func (c *compactionControl) began() { c.stepping.Store(c.suspended.Load()) }

func (c *compactionControl) ended(err error) {
	if IsDamage(err) {
		c.metDamage.Store(true)
	}
	if IsNoRoom(err) {
		c.failed.set()
	}
	if errors.Is(err, syscall.ENOSPC) {
		c.overflowed.set()
	}
	c.update()
}

// update suspends or resumes Pebble's own compactions. Pebble calls it before it chooses the next
// one, and holds the lock under which it reads these options.
func (c *compactionControl) update() {
	o := c.options.Load()
	if o == nil {
		return
	}
	c.suspended.Store(true) // before manual is read, so that endManualCompaction cannot miss it
	suspend := c.manual.Load() > 0 && c.lackRoom()
	c.suspended.Store(suspend)
	// Pebble retries at once if a corrupt table is in L0, or if it cannot load its statistics. So
	// compactions pause until the next flush, and statistics until the table is gone.
	damaged := c.regions.current.Load() != nil
	o.DisableTableStats = damaged
	o.DisableAutomaticCompactions = suspend || damaged && c.metDamage.Load()
	o.L0StopWritesThreshold = stopL0
	if suspend || damaged { // a stalled write would block the steps or the repair that end the stall
		o.L0StopWritesThreshold = math.MaxInt
	}
}

// endManualCompaction resumes Pebble's own compactions after the last call that compacts in steps.
func (s *Store) endManualCompaction() {
	if s.compactions.manual.Add(-1) == 0 && s.compactions.suspended.Load() {
		_, _ = s.db.AsyncFlush() // its end calls update; a failure reaches backgroundError
	}
}

// compactAroundDamage keeps L0 from growing without limit. Pebble may include a corrupt table in
// every compaction of L0 that it chooses. This is a last resort, because it rewrites whole shards.
func (s *Store) compactAroundDamage() {
	if s.db.Metrics().Levels[0].Sublevels < stopL0/2 {
		return
	}
	levels, err := s.db.SSTables()
	if err != nil {
		return
	}
	byRegion := make(map[string][]pebble.SSTableInfo)
	for _, t := range levels[0] {
		start := string(regionOf(&t).Start)
		byRegion[start] = append(byRegion[start], t)
	}
	for _, tables := range byRegion {
		if keys := spanOf(tables); len(tables) >= stopL0/2 && !s.regions.load().overlaps(keys) {
			_ = s.compactStep(s.done, keys.Start, keys.End) // a failure reaches backgroundError
		}
	}
}

// compactStep has Pebble compact a range, including its end.
func (s *Store) compactStep(ctx context.Context, start, end []byte) error {
	if s.compactions.options.Load() == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, stepTimeout, ErrNoRoom)
		defer cancel()
	}
	err := s.awaitCompaction(ctx, start, end)
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return err
}

// awaitCompaction runs a manual compaction, which continues even if ctx ends first: see compactionScheduler.
func (s *Store) awaitCompaction(ctx context.Context, start, end []byte) error {
	if err := cmp.Or(ctx.Err(), context.Cause(s.done)); err != nil {
		return err
	}
	done := s.compactions.scheduler.startManual(func(ctx context.Context) error { return s.db.Compact(ctx, start, end, false) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-s.done.Done():
		return context.Cause(s.done)
	}
}

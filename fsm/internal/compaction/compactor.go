package compaction

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/timestamp"
)

// ErrReaders is how Config.AwaitReaders gives up. It ends a run, because every step would wait for the same readers.
var ErrReaders = fmt.Errorf("%w while a backup or a snapshot reads the store", pebblefs.ErrNoRoom)

// Config describes the store of a Compactor. All fields are required.
type Config struct {
	TableBytes  int64 // the size of the tables below L0
	MaxRowBytes int64
	StopLayers  int // the number of layers in L0 at which writes wait
	AtOnce      int // the most compactions that may run; at least 2

	// TablePrefix returns the prefix that a key shares with all others in its table.
	TablePrefix func(key []byte) []byte
	Gaps        Gaps

	// Pebble may hold its locks while these are called.
	Shape     func() Shape
	DiskLow   func() bool
	HasDamage func() bool
	Damaged   func(pebble.KeyRange) bool

	Activity func() Activity
	// AwaitReaders is called before each step. It may wait for readers that would keep the old tables.
	AwaitReaders func(context.Context) error

	Done   context.Context // ends with the store
	Logger *slog.Logger
}

// Gaps works with keys that no row can have.
type Gaps struct {
	Before, After func(key []byte) []byte                               // return a gap near a key
	Cut           func(ctx context.Context, gap []byte) error           // divides the upper tables that span a gap
	Delete        func(ctx context.Context, before, after []byte) error // adds a table with a tombstone in each gap
}

// Compactor owns the compactions of one Pebble store. It is safe for concurrent use.
type Compactor struct {
	Garbage Garbage

	cfg        Config
	db         *pebble.DB
	scheduler  *scheduler
	writes     writeRate
	layers     atomic.Int64 // the number in L0, as last noted
	boundaries boundaries

	options   atomic.Pointer[pebble.Options] // those that Pebble reads; nil if they are unknown
	manual    atomic.Int64                   // calls that are compacting in steps
	unhurried atomic.Int64                   // how many of them may pause: those that free garbage or merge levels
	suspended atomic.Bool
	stepping  atomic.Bool
	metDamage atomic.Bool // a compaction has met a corrupt table since the last flush

	freed      timestamp.Last // when the last run for FreeGarbage began
	failed     timestamp.Last // when a compaction last lacked room
	overflowed timestamp.Last // when one last got ENOSPC
}

// New returns a Compactor. Call Configure before Pebble opens, and Attach afterwards.
func New(cfg Config) *Compactor { return &Compactor{cfg: cfg, scheduler: newScheduler()} }

// Configure sets the options that decide when compactions run, and where tables end.
func (c *Compactor) Configure(o *pebble.Options) {
	c.applyShape(o)
	o.L0StopWritesThreshold = c.cfg.StopLayers
	o.CompactionConcurrencyRange = c.concurrency
	// Pebble counts all of the first two levels as debt, which would always allow a second compaction.
	o.Experimental.CompactionDebtConcurrency = math.MaxInt64
	o.Experimental.CompactionScheduler = c.scheduler
	o.Experimental.SpanPolicyFunc = c.tableEnd
}

// Attach connects the Compactor to an open Pebble.
func (c *Compactor) Attach(db *pebble.DB) {
	c.db = db
	o := optionsOf(db)
	if o == nil {
		c.cfg.Logger.Warn("this version of Pebble cannot suspend compactions: a full disk may need more space to recover")
	}
	c.options.Store(o)
}

// Allows reports whether this is a good time to work towards a goal.
func (c *Compactor) Allows(goal Goal) bool { return c.conditions().allow(goal) }

// Run executes the jobs that a goal needs now, and returns how much space it expects to have freed. Before a job of
// FreeGarbage or MergeLevels, it may call flush to have the job's rows written to tables. Only one run at a time may free garbage.
func (c *Compactor) Run(ctx context.Context, goal Goal, flush func(*Job) error) (freed int64, failed error) {
	notes := c.Garbage.snapshot()
	s, err := c.observe(goal, notes)
	if err != nil {
		return 0, err
	}
	if goal == FreeGarbage && s.allow(goal) {
		c.freed.Set()
	}
	var jobs []*Job
	for job, rest := s.next(goal); job != nil; job, rest = rest.next(goal) {
		jobs = append(jobs, job)
		if job.noted { // before the first flush, which writes tables for all keyspaces
			c.boundaries.isolate(job)
		}
	}
	for _, job := range jobs {
		if job.needsFlush {
			if err := flush(job); err != nil {
				return freed, err
			}
		}
		for _, e := range job.extents {
			if err := c.execute(ctx, goal, job.method, e.keys); err != nil { // its notes stay, and other ranges may need less room
				failed = err
				if ctx.Err() != nil || goal == MergeLevels || errors.Is(err, ErrReaders) {
					return freed, err
				}
				continue
			}
			freed += e.garbage
			if job.noted {
				c.Garbage.subtract(notes, job.Keyspace, e.keys)
			}
		}
	}
	return freed, failed
}

func (c *Compactor) execute(ctx context.Context, goal Goal, how method, r pebble.KeyRange) error {
	if goal == FreeGarbage || goal == MergeLevels {
		c.unhurried.Add(1)
		defer c.unhurried.Add(-1)
	}
	switch how {
	case withCuts:
		return c.compactSteps(ctx, r, true)
	case atOnce:
		return c.step(ctx, r.Start, r.End)
	default:
		return c.Compact(ctx, r)
	}
}

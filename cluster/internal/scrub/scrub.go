package scrub

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/raftlog"
)

const (
	// period is the time between the beginnings of checks, and the most that one should take. A
	// table may be read early in one check and late in the next, so it is less than half a week.
	period = 72 * time.Hour
	// startDelay lets a node catch up and warm its caches first.
	startDelay = 10 * time.Minute
	// retryDelay is the pause after a check that could not read everything.
	retryDelay = time.Hour
)

type store interface {
	Tables() ([]fsm.Table, error)
	CheckTable(file uint64, pace func(bytes int64) error) (damage, err error)
}

type journal interface {
	Stats() raftlog.Stats
	Check(after uint64, visit func(seq uint64, bytes int64, damage error) error) error
}

// Config is what a Checker needs. All fields are required.
type Config struct {
	Path    string // the file in which progress is saved
	Store   store
	Journal journal
	Budget  *background.Budget
	Logger  *slog.Logger
}

// Checker runs the checks of one node.
type Checker struct {
	cfg       Config
	requested wait.Flag
	saveEvery time.Duration // the constant, except in tests

	mu        sync.Mutex // guards what follows
	state     state
	readBytes uint64
}

// New returns a checker with the progress that an earlier process has saved.
func New(cfg Config) *Checker {
	return &Checker{cfg: cfg, requested: wait.NewFlag(), saveEvery: saveEvery, state: load(cfg.Path)}
}

// Request begins a fast check, unless one is running, and returns its number. It replaces a
// background check, whose results may be days old.
func (c *Checker) Request() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.state.Running.Requested {
		c.state.begin(true)
		c.requested.Raise()
	}
	return c.state.Running.Number
}

// Status returns the progress and results of checks.
func (c *Checker) Status() coordinator.CheckStatus {
	damaged := c.cfg.Journal.Stats().Damaged
	c.mu.Lock()
	defer c.mu.Unlock()
	return coordinator.CheckStatus{
		Running: c.state.Running, Last: c.state.Last, Age: max(0, int64(time.Since(c.state.Completed).Seconds())),
		ReadBytes: c.readBytes, DamagedRecords: damaged,
	}
}

// Run runs checks until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	if !c.current().Running.Requested {
		c.sleep(ctx, startDelay)
	}
	for ctx.Err() == nil {
		if left := c.beginIfDue(); left > 0 {
			c.sleep(ctx, left)
			continue
		}
		p := &pass{checker: c, state: c.current(), resumed: time.Now()}
		if err := p.run(ctx); ctx.Err() == nil && !errors.Is(err, errReplaced) {
			p.end(err)
		}
		c.save()
	}
}

// beginIfDue returns the time until the next check, or 0 once one is running.
func (c *Checker) beginIfDue() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state.Running.Number != 0 {
		return 0
	}
	due := c.state.Last.Began.Add(period)
	if c.state.Last.Error != "" {
		due = c.state.Last.Ended.Add(retryDelay)
	}
	if left := time.Until(due); left > 0 && left <= period { // more is left only if the clock was set back
		return left
	}
	c.state.begin(false)
	return 0
}

func (c *Checker) current() state {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// sleep waits for d, for a request, or for the end of ctx.
func (c *Checker) sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.requested:
	case <-ctx.Done():
	}
}

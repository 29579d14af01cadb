package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/background"
)

const (
	// stepTime is how long a check works between pauses. Shorter steps would waste time on timers.
	stepTime = 5 * time.Millisecond
	// maxSpread is how many times as long as a step a periodic check waits at most to spread its reads over the period.
	maxSpread = 99
	// longestPause keeps a disk's stall, or a suspended machine, from delaying a check much further.
	longestPause = time.Minute
	// saveEvery limits the progress that a crash can undo.
	saveEvery = 5 * time.Minute
)

// errReplaced ends a background check when an operator requests one.
var errReplaced = errors.New("another check has begun")

// pass is the part of a check that one process runs. It works on a copy of the state, which it
// publishes after each step.
type pass struct {
	state
	checker   *Checker
	resumed   time.Time // when the current step began
	stepBytes int64     // the amount read in the current step
	saved     time.Time // when the state was last saved
	inTables  bool      // set once the pass has read the journal
}

// run reads what the check has yet to read. A part that it cannot read does not keep it from the others.
func (p *pass) run(ctx context.Context) error {
	cfg := &p.checker.cfg
	defer cfg.Budget.SetBacklog(background.Scrubbing, 0)
	tables, err := cfg.Store.Tables()
	if err != nil {
		return err
	}
	if p.Running.Total == 0 {
		p.Running.Total = cfg.Journal.Stats().Journal
		for _, t := range tables {
			p.Running.Total += t.Bytes
			p.LastTable = t.File
		}
	}
	if p.Table == 0 {
		err := cfg.Journal.Check(p.Record, func(seq uint64, bytes int64, damage error) error {
			p.Record = seq
			if damage != nil {
				p.found(fmt.Errorf("journal: %w", damage))
			}
			return p.pace(ctx, bytes)
		})
		if p.interrupted(ctx, err) {
			return err
		}
	}
	p.inTables = true
	for _, t := range tables {
		if t.File <= p.Table || t.File > p.LastTable {
			continue
		}
		damage, err := cfg.Store.CheckTable(t.File, func(bytes int64) error { return p.pace(ctx, bytes) })
		if p.interrupted(ctx, err) {
			return err
		}
		if damage != nil {
			p.found(damage)
		}
		p.Table = t.File
	}
	return nil
}

// interrupted reports whether the pass must end. It records any other error.
func (p *pass) interrupted(ctx context.Context, err error) bool {
	if ctx.Err() != nil || errors.Is(err, errReplaced) {
		return true
	}
	if err != nil {
		p.Running.Error = cmp.Or(p.Running.Error, err.Error())
	}
	return false
}

func (p *pass) found(damage error) {
	p.Running.Damaged++
	p.Running.Damage = cmp.Or(p.Running.Damage, damage.Error())
}

// pace counts bytes that were read, and pauses at the end of a step.
func (p *pass) pace(ctx context.Context, bytes int64) error {
	p.stepBytes += bytes
	p.Running.Bytes = min(p.Running.Bytes+bytes, p.Running.Total)
	took := time.Since(p.resumed)
	if took < stepTime {
		return nil
	}
	if !p.publish(p.Running.Number) {
		return errReplaced
	}
	if time.Since(p.saved) >= p.checker.saveEvery {
		p.checker.save()
		p.saved = time.Now()
	}
	budget := p.checker.cfg.Budget
	budget.SetBacklog(background.Scrubbing, p.Running.Total-p.Running.Bytes)
	p.checker.sleep(ctx, max(budget.Charge(background.Scrubbing, took), p.untilNextStep(took)))
	p.resumed, p.stepBytes = time.Now(), 0
	return ctx.Err()
}

// untilNextStep returns when the next step is due. The step and its pause may take the same share of
// the period as the step's bytes have of the total. That does not apply to the journal, which is
// small but may be slow to read.
func (p *pass) untilNextStep(took time.Duration) time.Duration {
	pause := maxSpread * took
	switch {
	case p.Running.Requested:
		pause = 0
	case p.inTables:
		share := float64(p.stepBytes) / float64(max(p.Running.Total, p.stepBytes, 1))
		pause = min(pause, time.Duration(share*float64(period))-took)
	}
	return min(pause, longestPause)
}

// publish makes the pass's state the checker's, unless a check with another number has begun.
func (p *pass) publish(number uint64) bool {
	c := p.checker
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readBytes += uint64(p.stepBytes)
	if c.state.Running.Number != number {
		return false
	}
	c.state = p.state
	return true
}

// end publishes and logs the check's result.
func (p *pass) end(err error) {
	p.Last, p.Running = p.Running, coordinator.Check{}
	p.Last.Ended = time.Now()
	if err != nil {
		p.Last.Error = err.Error()
	}
	if p.Last.Error == "" {
		p.Completed = p.Last.Ended
	}
	if !p.publish(p.Last.Number) {
		return
	}
	logger := p.checker.cfg.Logger.With("bytes", p.Last.Bytes, "damaged", p.Last.Damaged)
	if p.Last.Error != "" {
		logger.Error("the data check failed", "error", p.Last.Error)
		return
	}
	logger.Info("data checked", "took", p.Last.Ended.Sub(p.Last.Began).Round(time.Millisecond))
}

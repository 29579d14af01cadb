package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// repairPause is the shortest pause between two attempts to repair. The pause is random, up to
	// twice as long, because two replicas that stop at the same moment both have to try again.
	repairPause = time.Second
	// recheckPauseFactor lengthens that pause, so that rereading a bad table takes a tenth of the
	// disk's time. maxRecheckPause keeps a read that has hung from delaying the next one much.
	recheckPauseFactor, maxRecheckPause = 9, 30 * time.Second
)

// Repairs returns how many damaged replicas have had their data replaced.
func (s *Set) Repairs() uint64 { return s.repairs.Load() }

// Repair repairs damaged replicas until ctx ends, each in its own goroutine. onControl runs a task
// in the control goroutine and waits for it. An error must stop the node.
func (s *Set) Repair(ctx context.Context, onControl func(context.Context, func())) error {
	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error {
		running := make(map[*Replica]context.CancelFunc)
		for wait.For(ctx, repairPause) {
			for r, cancel := range running {
				if s.Get(r.shard) != r {
					cancel()
					delete(running, r)
				}
			}
			for _, r := range s.All() {
				if cause := r.condition().damage(); cause != nil && running[r] == nil {
					p := &repair{set: s, replica: r, cause: cause, control: onControl}
					var own context.Context
					own, running[r] = context.WithCancel(ctx)
					all.Go(func() error { return p.run(own) })
				}
			}
			if s.cfg.Store.HasDamage() {
				if err := s.cfg.Store.PurgeDamaged(); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return all.Wait()
}

// repair takes the steps that repairFacts.next chooses for one replica, until another replaces it.
type repair struct {
	set         *Set
	replica     *Replica
	cause       error // the damage with which the repair began
	control     func(context.Context, func())
	transfers   int          // the calls of backOff
	recheckTook atomic.Int64 // the duration of the last recheck
	parentDue   time.Time    // when to stop waiting for the parent; only recheck uses it
}

func (p *repair) run(ctx context.Context) (err error) {
	r, began := p.replica, time.Now()
	r.logger.Error("a replica is damaged", "cause", p.cause)
	var facts repairFacts
	for ctx.Err() == nil && p.set.Get(r.shard) == r {
		facts.condition = r.condition()
		facts.damagedFor = time.Since(began)
		facts.hasCopy = r.snapshots.HasCopy()
		facts.backingOff = p.set.history.backingOff(r.shard)
		if facts.backingOff && !facts.hasCopy {
			r.waitFor("a pause to end, because the disk has failed again")
		}
		facts.last = facts.next()
		if facts.outcome, err = p.take(ctx, facts.last); err != nil {
			return fmt.Errorf("repair shard %d: %w", r.shard, err)
		}
	}
	return nil
}

func (p *repair) take(ctx context.Context, step repairStep) (outcome stepOutcome, err error) {
	switch step {
	case stepPause:
		p.pause(ctx)
	case stepRestoreEntries:
		outcome = p.replica.restoreEntries(ctx)
	case stepRecheck:
		outcome = p.recheck(ctx)
	case stepReopen:
		err = p.onControl(ctx, p.reopen)
	case stepFetchCopy:
		p.whileDamaged(ctx, func(ctx context.Context) { outcome = p.fetchCopy(ctx) })
	case stepReplaceState:
		err = p.replaceState(ctx)
	case stepDiscardState:
		p.whileDamaged(ctx, func(ctx context.Context) { err = p.discardState(ctx) })
	case stepStartOver:
		p.whileDamaged(ctx, func(ctx context.Context) { err = p.startOver(ctx) })
	}
	return outcome, err
}

// pause returns false if ctx has ended.
func (p *repair) pause(ctx context.Context) bool {
	forDisk := min(recheckPauseFactor*time.Duration(p.recheckTook.Load()), maxRecheckPause)
	return wait.For(ctx, repairPause+rand.N(repairPause)+forDisk)
}

// whileDamaged runs a step that may take hours, and cancels it as soon as the state reads correctly.
func (p *repair) whileDamaged(ctx context.Context, step func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	var rechecks sync.WaitGroup
	defer rechecks.Wait()
	defer cancel()
	rechecks.Go(func() {
		for p.replica.condition().stateDamage != nil && p.pause(ctx) {
			if p.recheck(ctx) == succeeded {
				cancel()
			}
		}
	})
	step(ctx)
}

// backOff records that another node has worked for this repair for a while.
func (p *repair) backOff(took time.Duration) {
	p.transfers++
	p.set.history.addTransfer(p.replica.shard, p.cause, took)
}

func (p *repair) onControl(ctx context.Context, task func() error) (err error) {
	p.control(ctx, func() { err = task() })
	return err
}

func (p *repair) recheck(ctx context.Context) stepOutcome {
	r, began := p.replica, time.Now()
	if p.awaitsParent() {
		r.waitFor("shard %d to apply its split again", r.group.Parent)
		return undecided
	}
	covered, _ := r.snapshots.Covered()
	err := r.cfg.Store.Recheck(ctx, r.shard, max(covered, r.machine.Required()))
	p.recheckTook.Store(int64(time.Since(began)))
	switch {
	case err == nil:
		return succeeded
	case errors.Is(err, syscall.EIO):
		return unreadable
	case fsm.IsDamage(err):
		return damageStays
	}
	r.logger.Debug("the damage could not be checked", "error", err)
	return undecided
}

// awaitsParent reports whether the replica lacks only its first state, which this node's replica of
// its parent is about to create. The wait is limited, because the parent may need a repair or a leader.
func (p *repair) awaitsParent() bool {
	s, g := p.set, &p.replica.group
	parent := s.Get(g.Parent)
	if g.Born == 0 || parent == nil || parent.machine.Position().Index >= g.Born || !s.lacksFirstState(g.Shard, g.Born) {
		return false
	}
	if p.parentDue.IsZero() || !s.cfg.Store.ReadsSomeTable() { // the time counts from the end of the read errors
		p.parentDue = time.Now().Add(readErrorPatience)
	}
	return time.Now().Before(p.parentDue)
}

// reopen replaces the replica with a new one that has the same data.
func (p *repair) reopen() error {
	s, r := p.set, p.replica
	s.locks.lock(r.shard)
	defer s.locks.unlock(r.shard)
	if s.Get(r.shard) != r {
		return nil
	}
	if err := r.Close(); err != nil {
		return err
	}
	if err := s.cfg.Store.Revive(r.shard); err != nil {
		return err
	}
	s.history.addPassed(r.shard, p.cause, p.transfers)
	r.logger.Info("a damaged replica reads correctly again")
	return s.openAgain(r)
}

// openAgain opens a replica in the place of a closed one. The caller has locked the shard.
func (s *Set) openAgain(r *Replica) error {
	if r.shard == sharding.Meta {
		s.cfg.MetaApplied()
	}
	return s.open(r.newestGroup())
}

// damagedTogether returns the replicas that share damaged tables with this one, including itself
// and sorted by shard. It returns nil if one of them is not open.
func (p *repair) damagedTogether() (group []*Replica, err error) {
	shards, err := p.set.cfg.Store.DamagedWith(p.replica.shard)
	if err != nil {
		return nil, err
	}
	for _, shard := range shards {
		r := p.set.Get(shard)
		if r == nil || r.condition().damage() == nil {
			p.replica.waitFor("this node to open or drop shard %d, which shares the damaged table", shard)
			return nil, nil
		}
		group = append(group, r)
	}
	return group, nil
}

// waitFor records what the replica's repair waits for.
func (r *Replica) waitFor(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	if r.condition().waiting != what {
		r.publish(func(c *condition) { c.waiting = what })
		r.logger.Info("a repair is waiting", "for", what)
	}
}

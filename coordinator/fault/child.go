package fault

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"sync/atomic"
)

// Child is a node in another process, which suffers the faults of this one's injector.
type Child struct {
	in     *Injector
	pipe   *pipe
	paused atomic.Bool
}

// Adopt connects to a process that calls NewChild. It replaces an earlier child with that address, and ends with r.
func (in *Injector) Adopt(addr string, r io.Reader, w io.Writer) *Child {
	c := &Child{in: in, pipe: newPipe(w)}
	go c.pipe.serve(r, func(q *request) reply { return reply{Lost: q.Encounter != nil && in.meet(*q.Encounter)} })

	in.mu.Lock()
	defer in.mu.Unlock()
	in.children[addr] = c
	return c
}

// SetPaused says whether the process is frozen, so that nothing waits for it.
func (c *Child) SetPaused(paused bool) { c.paused.Store(paused) }

// Update waits until the injector's faults are in force in the child, unless that is paused or has ended.
func (c *Child) Update(ctx context.Context) error {
	c.in.mu.Lock()
	state, l := c.in.state, c.in.loss
	state.Delays = maps.Clone(state.Delays)
	c.in.mu.Unlock()

	_, err := c.call(ctx, request{State: &state, Loss: l})
	if errors.Is(err, errPaused) || errors.Is(err, errPipeClosed) {
		return nil
	}
	return err
}

var errPaused = errors.New("the node is paused")

func (c *Child) call(ctx context.Context, q request) (reply, error) {
	if c.paused.Load() {
		return reply{}, errPaused
	}
	return c.pipe.call(ctx, q)
}

// NewChild returns the injector of a node whose parent process calls Adopt. When r ends, so do the faults.
func NewChild(ctx context.Context, addr string, r io.Reader, w io.Writer, log *slog.Logger) *Injector {
	in := NewInjector()
	in.parent, in.direct = newPipe(w), true
	go func() {
		defer in.heal()
		in.parent.serve(r, func(q *request) reply {
			if q.State == nil {
				return in.serveLeader(ctx, addr, q)
			}
			log.Info("'manykv up' has changed the faults of this node")
			in.follow(q)
			return reply{}
		})
	}()
	return in
}

// follow puts the parent's faults in force.
func (in *Injector) follow(q *request) {
	in.Change(func(s *State) {
		*s = *q.State
		if in.loss != nil && q.Loss != nil && in.loss.Number == q.Loss.Number {
			return // it may have kept requests
		}
		in.loss = q.Loss
		if q.Loss != nil && q.Loss.Keeps {
			in.delayed = q.Loss
		}
	})
}

// serveLeader answers the parent's request for the leader of a shard.
func (in *Injector) serveLeader(ctx context.Context, addr string, q *request) reply {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	in.mu.Lock()
	delayed := in.delayed
	in.mu.Unlock()

	r, err := in.lead(ctx, addr, q, delayed)
	if err != nil {
		r.Err = err.Error()
	}
	return r
}

// lead runs a request for a shard's leader on a node of this process. delayed may be nil.
func (in *Injector) lead(ctx context.Context, addr string, q *request, delayed *loss) (r reply, err error) {
	switch leader := in.Leader(addr); {
	case leader == nil:
		err = errors.New("the node does not run")
	case q.AdvanceTo != 0:
		err = leader.AdvanceTime(ctx, q.Shard, q.AdvanceTo)
	case q.Deliver == 0:
		r.Time, err = leader.ShardTime(ctx, q.Shard)
	case delayed == nil || delayed.Number != q.Deliver:
		err = errOtherProcess
	default:
		err = in.deliver(ctx, leader, delayed, q.Shard)
	}
	return r, err
}

package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/manykv/manykv/client/status"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/internal/terminal"
)

// Only the goroutine of Cluster.Run causes faults, because a node dies with the thread that has restarted it.

const (
	// slowDelay is long enough for tight timeouts to expire, and too short to cause elections.
	slowDelay = 100 * time.Millisecond
	// publishTimeout leaves a node that has just been started time to answer on a busy machine.
	publishTimeout = 30 * time.Second
)

// faultRunner applies a schedule to a cluster.
type faultRunner struct {
	c        *Cluster
	seed     uint64
	schedule *schedule
	shards   int

	current scheduledFault
	active  bool // whether current has begun
}

// begin announces the schedule, and returns the time until the first step.
func (r *faultRunner) begin(v *status.View, out *terminal.Output) time.Duration {
	out.Printf("\nFaults begin now. To repeat them, use --fault-seed %d.\n", r.seed)
	r.shards = len(v.Shards) - 1 // without the meta group
	return r.advance()
}

func (r *faultRunner) advance() time.Duration {
	r.current, r.active = r.schedule.next(r.shards), false
	return r.current.after
}

// step begins or ends a fault, and returns the time until the next step.
func (r *faultRunner) step(ctx context.Context, out *terminal.Output) (time.Duration, error) {
	report := func(what, detail string) {
		out.Printf("%s %s: %s\n", time.Now().Format("15:04:05.000"), what, detail)
	}
	f := r.current
	if r.active {
		if err := r.c.endFaults(ctx, r.c.nodes[f.node].killed); err != nil {
			return 0, err
		}
		r.c.control.TakeMissed() // nobody asks for them
		report(f.kind, "over")
		return r.advance(), nil
	}
	for _, n := range r.c.nodes {
		if !n.running() { // a process that another command has started would ignore the faults
			return 0, fmt.Errorf("--faults needs to run all nodes itself, but its process for %s has exited", n.name)
		}
	}
	r.active = true
	effect, err := r.inject()
	if err := errors.Join(err, r.c.publishFaults(ctx)); err != nil {
		return 0, err
	}
	report(f.kind, fmt.Sprintf("%s for %.1f s", effect, f.lasts.Seconds()))
	return f.lasts, nil
}

// inject begins the current fault, and describes it.
func (r *faultRunner) inject() (effect string, err error) {
	c, n := r.c, r.c.nodes[r.current.node]
	switch kind := r.current.kind; kind {
	case faultKill:
		return n.name + " is down", n.kill()
	case faultPause:
		return n.name + " is frozen", n.freeze()
	case faultPartition:
		c.control.Isolate(n.addr)
		effect = n.name + " is cut off from the other nodes"
	case faultSlow:
		c.control.Slow(n.addr, slowDelay)
		effect = fmt.Sprintf("%s's messages take %d ms", n.name, slowDelay.Milliseconds())
	case faultLostAnswer:
		c.injector.Change(func(s *fault.State) { s.Lose = fault.Answer })
		effect = "writes are applied, but get no answer"
	case faultLostRequest:
		c.injector.Change(func(s *fault.State) { s.Lose = fault.Request })
		effect = "writes are not applied, and get no answer"
	case faultShard:
		c.control.FailShard(kind, r.current.shard)
		effect = fmt.Sprintf("shard %d is unavailable", r.current.shard)
	case faultFullDisks:
		c.control.FillDisks(kind)
		effect = "writes are refused"
	case faultDisconnect: // if all writes broke, a client that retries would end with an error, and not hide the doubled write
		c.control.BreakNextConnection(kind, nil)
		effect = "a write is applied, but breaks its Redis connection"
	}
	return effect, nil
}

// publishFaults returns once the faults are in force on all nodes that run.
func (c *Cluster) publishFaults(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), publishTimeout)
	defer cancel()
	for _, n := range c.nodes {
		if n.faults == nil {
			continue
		}
		if failed := n.faults.Update(ctx); failed != nil {
			err = errors.Join(err, fmt.Errorf("node %s has not confirmed the faults: %w", n.name, failed))
		}
	}
	return err
}

// endFaults ends all faults. With restart, it also starts the nodes that are down.
func (c *Cluster) endFaults(ctx context.Context, restart bool) (err error) {
	c.control.Heal()
	for i, n := range c.nodes {
		err = errors.Join(err, n.thaw())
		if restart && !n.running() && !n.runsElsewhere() {
			err = errors.Join(err, c.restart(i))
		}
	}
	return errors.Join(err, c.publishFaults(ctx))
}

// restart starts a node that is down.
func (c *Cluster) restart(i int) error {
	n := newNode(c.dir, c.plan, i)
	if err := n.start(c.launch, c.ended); err != nil {
		return err
	}
	c.nodes[i] = n
	return nil
}

func (n *node) freeze() error {
	n.paused = true
	n.faults.SetPaused(true)
	return n.pause()
}

func (n *node) thaw() error {
	if !n.paused {
		return nil
	}
	n.paused = false
	n.faults.SetPaused(false)
	return n.resume()
}

// kill kills the process, and waits until it is gone.
func (n *node) kill() error {
	if err := n.signal(os.Kill); err != nil {
		return err
	}
	n.killed = true
	<-n.exited
	return n.forget()
}

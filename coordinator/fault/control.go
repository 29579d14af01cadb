package fault

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// leaderTimeout limits a request to a node that may be cut off without knowing it.
	leaderTimeout = 10 * time.Second
	// leaderPause follows a round of requests that has found no leader.
	leaderPause = 20 * time.Millisecond
)

// Control has the faults that tests request, through package kvtest or `manykv fault`. Package kvtest documents them.
// A parameter call is what the test has called the fault, for reports. Only one goroutine may use a Control.
type Control struct {
	in     *Injector
	armed  []armedFault // the faults since the last Heal or TakeMissed
	missed []string     // describes the faults that Heal has ended before they fired
}

// armedFault is a fault that has no effect unless a call meets it.
type armedFault struct {
	call  string
	want  int        // how often it should fire
	fired func() int // how often it has fired
}

// NewControl returns the control of an injector. Children learn of its faults from Child.Update.
func NewControl(in *Injector) *Control { return &Control{in: in} }

// FailShard makes a shard unavailable.
func (c *Control) FailShard(call string, shard sharding.Shard) {
	c.in.Change(func(s *State) { s.FailedShards = append(s.FailedShards, shard) })
	c.expectOnce(call, func() bool { return c.in.turnedAway[shard] })
}

// FillDisks makes all disks count as full.
func (c *Control) FillDisks(call string) {
	c.in.Change(func(s *State) { s.DisksFull = true })
	c.expectOnce(call, func() bool { return c.in.refusedWrite })
}

// expectOnce arms a fault. fired runs with the injector's mutex held.
func (c *Control) expectOnce(call string, fired func() bool) {
	c.armed = append(c.armed, armedFault{call, 1, func() int {
		c.in.mu.Lock()
		defer c.in.mu.Unlock()
		if fired() {
			return 1
		}
		return 0
	}})
}

// LoseNextAnswers hides the results of the next n attempts to write one of the keys, or any key if there are none.
func (c *Control) LoseNextAnswers(call string, n int, keys []string) {
	c.lose(call, &loss{Message: Answer, Attempts: n, Keys: keys, Switches: len(keys) == 0})
}

// LoseNextRequest keeps the next write from its shards.
func (c *Control) LoseNextRequest(call string, keys []string) {
	c.lose(call, &loss{Message: Request, Attempts: 1, Keys: keys, Switches: len(keys) == 0})
}

// BreakNextConnection hides the result of the next write, and disconnects its Redis client.
func (c *Control) BreakNextConnection(call string, keys []string) {
	c.lose(call, &loss{Message: Answer, Attempts: 1, Keys: keys, Breaks: true})
}

// DelayNextRequest keeps the next write from its shards until deliver is called. A child can deliver it only while it
// still leads them.
func (c *Control) DelayNextRequest(call string, keys []string) (deliver func(context.Context) error) {
	l := &loss{Message: Request, Attempts: 1, Keys: keys, Keeps: true}
	call = c.lose(call, l)
	return func(ctx context.Context) error {
		shards := c.in.hitShards(l)
		if len(shards) == 0 {
			return fmt.Errorf("%s has not fired, so there is nothing to deliver", call)
		}
		for _, s := range shards {
			if _, _, err := c.onLeader(ctx, request{Shard: s, Deliver: l.Number}, l); err != nil {
				return err
			}
		}
		return nil
	}
}

// lose puts a loss in force, and returns its description for reports.
func (c *Control) lose(call string, l *loss) string {
	if len(l.Keys) > 0 {
		call += fmt.Sprintf(" for the keys %q", l.Keys)
	}
	c.in.loseNext(l)
	c.armed = append(c.armed, armedFault{call, l.Attempts, func() int { return c.in.fired(l) }})
	return call
}

// Isolate cuts a node off from the others.
func (c *Control) Isolate(addr string) {
	c.in.Change(func(s *State) { s.Isolated = append(s.Isolated, addr) })
}

// Slow delays the messages between a node and the others.
func (c *Control) Slow(addr string, delay time.Duration) {
	c.in.Change(func(s *State) {
		if s.Delays == nil {
			s.Delays = make(map[string]time.Duration)
		}
		s.Delays[addr] = delay
	})
}

// Heal ends all faults.
func (c *Control) Heal() {
	c.missed = c.TakeMissed()
	c.in.heal()
}

// TakeMissed describes the faults that have not fired as often as they should, and forgets all faults.
func (c *Control) TakeMissed() []string {
	missed := c.missed
	for _, f := range c.armed {
		switch fired := f.fired(); {
		case fired == 0:
			missed = append(missed, f.call+" never fired")
		case fired < f.want:
			missed = append(missed, fmt.Sprintf("%s fired only %d of %d times", f.call, fired, f.want))
		}
	}
	c.armed = nil
	c.missed = nil
	return missed
}

// AdvanceTime shortens the TTL of every key by d.
func (c *Control) AdvanceTime(ctx context.Context, m *sharding.Map, d time.Duration) error {
	for _, g := range m.Groups {
		_, now, err := c.onLeader(ctx, request{Shard: g.Shard}, nil)
		if err != nil {
			return err
		}
		to := now.Time + uint64(d.Milliseconds()) + 1 // TTLs are rounded up
		if _, _, err := c.onLeader(ctx, request{Shard: g.Shard, AdvanceTo: to}, nil); err != nil {
			return err
		}
	}
	return nil
}

// Leader waits until a shard has a leader with a majority, and returns its address.
func (c *Control) Leader(ctx context.Context, s sharding.Shard) (addr string, err error) {
	addr, _, err = c.onLeader(ctx, request{Shard: s}, nil)
	return addr, err
}

// onLeader tries a request that only a shard's leader can serve on each node in turn, until it succeeds.
func (c *Control) onLeader(ctx context.Context, q request, delayed *loss) (addr string, r reply, err error) {
	for {
		c.in.mu.Lock()
		children := maps.Clone(c.in.children)
		addrs := slices.AppendSeq(slices.Collect(maps.Keys(c.in.leaders)), maps.Keys(children))
		c.in.mu.Unlock()

		for _, addr := range addrs {
			attempt, cancel := context.WithTimeout(ctx, leaderTimeout)
			if child := children[addr]; child != nil {
				r, err = child.call(attempt, q)
			} else {
				r, err = c.in.lead(attempt, addr, &q, delayed)
			}
			cancel()
			if err == nil {
				return addr, r, nil
			}
		}

		switch {
		case wait.For(ctx, leaderPause):
		case q.Deliver != 0 && len(children) > 0:
			return "", r, fmt.Errorf("the node that has delayed the request does not lead shard %d", q.Shard)
		default:
			return "", r, fmt.Errorf("shard %d has no leader; a majority of its nodes must run and reach each other", q.Shard)
		}
	}
}

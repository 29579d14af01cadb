package local

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// requestTimeout limits a fault that waits for leaders. It leaves a busy machine time for several elections.
const requestTimeout = 30 * time.Second

// requestedFault is something that `manykv fault` can do. It has the name of a method in package kvtest, except for pause.
type requestedFault struct {
	usage string // the name and the arguments
	help  string
	cause func(r *request) error
}

// request is a command line of `manykv fault` that is being served.
type request struct {
	*Cluster
	ctx  context.Context
	name string
	args []string
	node int // the index of the argument NODE, if there is one
}

var requestedFaults = []requestedFault{
	{"lose-next-answer [KEY...]", "the next write is applied, but its outcome is unknown", func(r *request) error {
		r.control.LoseNextAnswers(r.name, 1, r.args)
		return nil
	}},
	{"lose-next-answers N [KEY...]", "the same for N writes or retries in a row", (*request).loseAnswers},
	{"lose-next-request [KEY...]", "the next write is not applied; its outcome is unknown", func(r *request) error {
		r.control.LoseNextRequest(r.name, r.args)
		return nil
	}},
	{"delay-next-request [KEY...]", "the same, but the request can still arrive", func(r *request) error {
		r.deliver = r.control.DelayNextRequest(r.name, r.args)
		return nil
	}},
	{"deliver", "it arrives, if its shards have the same leaders", func(r *request) error {
		if r.deliver == nil {
			return errors.New("no request is delayed: use delay-next-request first")
		}
		return r.deliver(r.ctx)
	}},
	{"break-next-connection [KEY...]", "the next write is applied; its Redis connection breaks", func(r *request) error {
		r.control.BreakNextConnection(r.name, r.args)
		return nil
	}},
	{"fail-shard BUCKET KEY", "the key's shard is unavailable", (*request).failShard},
	{"fill-disks", "only reads and deletes work", func(r *request) error {
		r.control.FillDisks(r.name)
		return nil
	}},
	{"advance-time DURATION", "all keys expire that much sooner", (*request).advanceTime},
	{"stop NODE", "the node is killed", func(r *request) error { return r.nodes[r.node].kill() }},
	{"restart NODE", "the node is killed if it runs, and starts again", func(r *request) error {
		if err := r.nodes[r.node].kill(); err != nil {
			return err
		}
		return r.restart(r.node)
	}},
	{"pause NODE", "the node's process is frozen", func(r *request) error { return r.nodes[r.node].freeze() }},
	{"isolate NODE", "the node reaches no other node; clients still reach it", func(r *request) error {
		r.control.Isolate(r.nodes[r.node].addr)
		return nil
	}},
	{"slow NODE DURATION", "its messages to and from other nodes take that long", func(r *request) error {
		delay, err := r.duration(r.args[1])
		if err == nil {
			r.control.Slow(r.nodes[r.node].addr, delay)
		}
		return err
	}},
	{healFault, "all faults end, and all nodes serve again", (*request).heal},
	{"require-fired", "fails unless calls have met all faults since its last use", func(r *request) error {
		if missed := r.control.TakeMissed(); len(missed) > 0 {
			return errors.New(strings.Join(missed, "; "))
		}
		return nil
	}},
}

const healFault = "heal"

// FaultHelp returns a table of what RequestFault accepts.
func FaultHelp() string {
	var table strings.Builder
	for _, f := range requestedFaults {
		fmt.Fprintf(&table, "  %-30s  %s\n", f.usage, f.help)
	}
	return table.String()
}

// findFault returns the fault that a command line names, if it has the right number of arguments.
func findFault(args []string) (requestedFault, error) {
	var names []string
	for _, f := range requestedFaults {
		required, variadic := strings.CutSuffix(f.usage, " [KEY...]")
		words := strings.Fields(required)
		switch {
		case len(args) == 0 || args[0] != words[0]:
			names = append(names, words[0])
		case len(args) == len(words), len(args) > len(words) && variadic:
			return f, nil
		default:
			return f, exitcode.Usagef("got %q, want %s", strings.Join(args, " "), f.usage)
		}
	}
	return requestedFault{}, exitcode.Usagef("unknown fault %q, want one of: %s", strings.Join(args[:min(1, len(args))], ""), strings.Join(names, ", "))
}

// causeFault serves a command line of `manykv fault`.
func (c *Cluster) causeFault(ctx context.Context, args []string) error {
	f, err := findFault(args)
	if err != nil {
		return err
	}
	if err := c.checkFaultsWork(args[0]); err != nil {
		return err
	}

	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r := &request{Cluster: c, ctx: limited, name: args[0], args: args[1:]}
	if strings.Contains(f.usage, " NODE") {
		r.node = slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == r.args[0] })
		if r.node < 0 {
			return exitcode.Usagef("node %q, want n1 to n%d", r.args[0], len(c.nodes))
		}
	}

	c.faulty = true
	if err := f.cause(r); err != nil {
		return err
	}
	return c.publishFaults(ctx)
}

// checkFaultsWork returns an error if a fault would miss a node, or disturb the schedule.
func (c *Cluster) checkFaultsWork(name string) error {
	if c.faults != nil {
		return errors.New("the cluster follows the schedule of --faults: start it without that flag")
	}
	for _, n := range c.nodes {
		switch {
		case name == healFault:
		case !n.running() && n.runsElsewhere():
			return fmt.Errorf("another command has started %s, so no fault can reach it: stop it, and use heal", n.process())
		case n.faults == nil:
			return fmt.Errorf("no fault can reach %s, because its setting listen has been changed, or its carrier is quic", n.name)
		}
	}
	return nil
}

func (r *request) loseAnswers() error {
	n, err := strconv.Atoi(r.args[0])
	if err != nil || n < 1 {
		return exitcode.Usagef("%s %q, want a whole number, at least 1", r.name, r.args[0])
	}
	r.control.LoseNextAnswers(r.name, n, r.args[1:])
	return nil
}

func (r *request) failShard() error {
	return r.withMap(func(cl *client.Client, m *sharding.Map) error {
		b, err := cl.Bucket(r.ctx, r.args[0])
		if err != nil {
			return err
		}
		_, bucket := b.ID()
		r.control.FailShard(fmt.Sprintf("%s %q", r.name, r.args[1]), m.ShardOfKey(bucket, r.args[1]))
		return nil
	})
}

func (r *request) advanceTime() error {
	d, err := r.duration(r.args[0])
	if err != nil {
		return err
	}
	return r.withMap(func(_ *client.Client, m *sharding.Map) error { return r.control.AdvanceTime(r.ctx, m, d) })
}

func (r *request) heal() error {
	if err := r.endFaults(r.ctx, true); err != nil {
		return err
	}
	if _, err := r.poll(r.ctx); err != nil {
		return err
	}
	for _, n := range r.nodes {
		if !n.running() && !n.runsElsewhere() {
			return fmt.Errorf("node %s has exited again: see %s", n.name, n.log)
		}
	}
	return nil
}

func (r *request) duration(text string) (time.Duration, error) {
	d, err := config.Duration(text)
	if err != nil || d < 0 || d > kv.MaxTTL {
		return 0, exitcode.Usagef("%s %q, want a duration of up to 100 years, such as 200ms or 1h", r.name, text)
	}
	return d, nil
}

// withMap calls use with a client and the cluster's map.
func (r *request) withMap(use func(*client.Client, *sharding.Map) error) (err error) {
	cfg, err := r.client()
	if err != nil {
		return err
	}
	cl, err := client.Open(r.ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()

	m, err := cl.Nodes(r.ctx)
	if err != nil {
		return err
	}
	return use(cl, m)
}

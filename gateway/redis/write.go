package redis

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// blindWrite describes how to write without reading first.
type blindWrite struct {
	kind  writeKind
	first int           // for setsPairs: index of the first value; further values follow at every second index
	ttl   time.Duration // for setsPairs
	delta int64         // for addsNumber
}

type writeKind uint8

const (
	readsFirst writeKind = iota // not blind: needs a view
	setsPairs
	addsNumber
	removesKeys
)

// writeGroup has the writes of a pipeline that become one write to the store.
type writeGroup struct {
	blindWrite
	ops []*operation
}

// groupsAtOnce is how many groups, or slots of a transaction, run concurrently.
const groupsAtOnce = 128

// assign assigns a write to a group. It returns false if keys of the write belong to other groups, so that it must
// wait for them.
func (p *pipeline) assign(o *operation) bool {
	if p.owner == nil {
		p.owner = make(map[string]int)
		for _, key := range p.keys[:o.from] {
			p.owner[key] = 0
		}
	}
	w := o.cmd.blindWrite(o.args)
	o.group = len(p.groups)
	switch w.kind {
	case setsPairs:
		if i := slices.IndexFunc(p.groups, func(g writeGroup) bool { return g.kind == setsPairs && g.ttl == w.ttl }); i >= 0 {
			o.group = i
		}
	case addsNumber:
		if i, owned := p.owner[p.keys[o.from]]; owned && p.groups[i].adds(w.delta) {
			o.group = i
		}
	}
	keys := p.keys[o.from:o.to]
	if slices.ContainsFunc(keys, func(key string) bool { owner, owned := p.owner[key]; return owned && owner != o.group }) {
		return false
	}
	for _, key := range keys {
		p.owner[key] = o.group
	}
	if o.group == len(p.groups) {
		p.groups = append(p.groups, writeGroup{blindWrite: w})
	} else {
		p.groups[o.group].delta += w.delta
	}
	return true
}

// adds reports whether a number can be added to the group's sum. All numbers have the same sign, so the sum overflows
// exactly if one of the steps does.
func (g *writeGroup) adds(delta int64) bool {
	if g.kind != addsNumber {
		return false
	}
	if delta < 0 {
		return g.delta < 0 && delta >= math.MinInt64-g.delta
	}
	return g.delta >= 0 && delta <= math.MaxInt64-g.delta
}

// write runs the groups and collects the replies in the order of the commands.
func (p *pipeline) write(ctx context.Context, bucket uint64) {
	out := &p.c.out
	var answers []reply
	if len(p.groups) > 1 {
		answers = make([]reply, len(p.ops))
	}
	for i := range p.ops {
		o := &p.ops[i]
		if o.out = out; answers != nil {
			o.out = &answers[i]
			o.out.v3 = out.v3
		}
		p.groups[o.group].ops = append(p.groups[o.group].ops, o)
	}
	var jobs []func()
	var increments []*writeGroup // they share a call
	for i := range p.groups {
		if g := &p.groups[i]; g.kind == addsNumber {
			increments = append(increments, g)
		} else {
			jobs = append(jobs, func() { p.writeGroup(ctx, bucket, g) })
		}
	}
	if increments != nil {
		jobs = append(jobs, func() { p.increment(ctx, bucket, increments) })
	}
	wait.EachLimited(jobs, groupsAtOnce, func(job func()) { job() })
	for i := range answers {
		out.b = append(out.b, answers[i].b...)
	}
}

func (p *pipeline) writeGroup(ctx context.Context, bucket uint64, g *writeGroup) {
	switch g.kind {
	case setsPairs:
		p.set(ctx, bucket, g.ttl, g.ops)
	case removesKeys:
		p.remove(ctx, bucket, g.ops[0])
	default:
		p.change(ctx, bucket, g.ops[0])
	}
}

// set sets the pairs of several commands, each of which gets the outcomes of its own pairs.
func (p *pipeline) set(ctx context.Context, bucket uint64, ttl time.Duration, ops []*operation) {
	c := p.c
	keys := 0
	for _, o := range ops {
		keys += o.to - o.from
	}
	pairs := make([]kv.Pair, 0, keys)
	for _, o := range ops {
		value := o.cmd.blindWrite(o.args).first
		for _, key := range p.keys[o.from:o.to] {
			pairs = append(pairs, kv.Pair{Key: key, Value: o.args[value]})
			value += 2
		}
	}
	var err error
	for some := range slices.Chunk(pairs, c.s.cfg.Limits.BatchKeys) {
		if err = c.s.cfg.Store.Write.SetManyFor(ctx, bucket, some, ttl); err != nil {
			break
		}
	}
	batch, partly := errors.AsType[*kv.BatchError](err)
	if err != nil && len(ops) > 1 && !partly {
		for i := range ops { // nothing was written: one command is invalid, or there are too many pairs
			p.set(ctx, bucket, ttl, ops[i:i+1])
		}
		return
	}
	at := 0
	for _, o := range ops {
		own := err
		if size := o.to - o.from; partly && len(batch.Outcomes) == len(pairs) {
			own = errorOf(batch, batch.Outcomes[at:at+size])
			at += size
		}
		if own != nil {
			c.fail(o.out, own)
		} else {
			o.out.ok()
		}
	}
}

// errorOf returns the error for the part of a write with these outcomes; nil if that part was applied.
func errorOf(batch *kv.BatchError, outcomes []kv.Outcome) error {
	if !slices.ContainsFunc(outcomes, func(o kv.Outcome) bool { return o != kv.OutcomeApplied }) {
		return nil
	}
	return &kv.BatchError{Op: batch.Op, Outcomes: outcomes, Err: batch.Err}
}

// increment adds to each group's key the sum of its commands' numbers, and replies to each command as if it had run
// alone.
func (p *pipeline) increment(ctx context.Context, bucket uint64, groups []*writeGroup) {
	each := make([]coordinator.Increment, len(groups))
	for i, g := range groups {
		each[i] = coordinator.Increment{Key: p.keys[g.ops[0].from], Delta: g.delta}
	}
	p.c.s.cfg.Store.Write.IncrementEach(ctx, bucket, each)
	var refused []*writeGroup
	for i, g := range groups {
		sum, err := each[i].Sum-g.delta, each[i].Err
		// Not a number, or an overflow: reading the value tells which, and for which commands.
		if errors.Is(err, kv.ErrInvalid) && !errors.Is(err, kv.ErrUnknown) {
			refused = append(refused, g)
			continue
		}
		for _, o := range g.ops {
			if sum += o.cmd.blindWrite(o.args).delta; err != nil {
				p.c.fail(o.out, err)
			} else {
				o.out.integer(sum)
			}
		}
	}
	wait.EachLimited(refused, groupsAtOnce, func(g *writeGroup) {
		for _, o := range g.ops {
			p.change(ctx, bucket, o)
		}
	})
}

func (p *pipeline) remove(ctx context.Context, bucket uint64, o *operation) {
	removed := 0
	for some := range slices.Chunk(p.keys[o.from:o.to], p.c.s.cfg.Limits.BatchKeys) {
		n, err := p.c.s.cfg.Store.Write.Remove(ctx, bucket, some)
		if err != nil {
			p.c.fail(o.out, err)
			return
		}
		removed += n
	}
	o.out.integer(int64(removed))
}

// change executes a command that must read first.
func (p *pipeline) change(ctx context.Context, bucket uint64, o *operation) {
	keys := p.keys[o.from:o.to]
	if !sameSlot(bucket, keys) {
		o.out.fail(errSlots(o.cmd.name))
		return
	}
	b := atomicBatch{batch: batch{keys: keys, ops: []operation{{cmd: o.cmd, args: o.args, to: len(keys)}}}}
	if err := b.execute(ctx, p.c, bucket, nil); err != nil {
		p.c.fail(o.out, err)
		return
	}
	o.out.b = append(o.out.b, b.ops[0].out.b...)
}

package redis

import (
	"errors"
	"slices"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// fewGroups is how many groups of a step are executed on their own, which lets them take turns with other clients.
	fewGroups = 16
	// combinedTries is how often several operations try to commit together. On their own, most need no read.
	combinedTries = 3
	// jobsAtOnce is how many writes of a step run concurrently.
	jobsAtOnce = 128
)

// step executes one step of a plan: its reads, and then its writes.
type step struct {
	*pipeline
	single bool // the plan has one operation, so nothing is gained by leaving it undone

	room    *memory.Reservation // for the values that it has read; may be nil
	replies reply               // has the replies that are not sent at once
	meter   view                // counts their values
}

// group has the operations of a step that become one write: those of a tag, or one solo operation.
type group struct {
	ops []*operation

	// These are set for the groups of a bulk.
	pairs []pair  // with distinct keys
	uses  []*pair // one for each key of each operation
}

func (s *step) execute(ops []*operation) {
	var reads, changing []*operation
	for i, o := range ops {
		switch {
		case s.overtakes(o):
			o.finish(errAfterUnknown)
		case o.effect != 0 || o.combined:
			changing = append(changing, o)
		case len(reads) == i:
			reads = ops[: i+1 : i+1]
		default:
			reads = append(reads, o)
		}
	}
	jobs, together := s.divide(changing, len(reads) > 0)
	defer func() {
		if s.room != nil {
			s.room.Close()
		}
	}()
	if !s.read(reads, together) {
		return
	}
	s.reply()
	jobs = append(jobs, s.prepare(together)...)
	wait.EachLimited(len(jobs), jobsAtOnce, func(i int) { jobs[i]() })
	for _, o := range changing {
		s.c.noteDoubt(o.err, s.bucket, o.keys)
	}
	s.c.drain()
	s.reply()
}

// divide decides how to write. It returns the writes that need no preparation, and the groups that share a read and
// a commit, if any.
func (s *step) divide(ops []*operation, reading bool) (jobs []func(), together *bulk) {
	if len(ops) == 0 {
		return nil, nil
	}
	if shareOneSet(ops) {
		return []func(){func() { s.set(ops) }}, nil
	}
	var counters, shared []*group
	for _, g := range groupsOf(ops) {
		first := g.ops[0]
		switch _, counts := g.sum(); {
		case counts:
			counters = append(counters, g)
		case first.solo || first.watched != nil || s.c.s.turns.contended(s.bucket, first.keys):
			jobs = append(jobs, s.jobOf(g))
		default:
			shared = append(shared, g)
		}
	}
	if counters != nil {
		jobs = append(jobs, func() { s.increment(counters) })
	}
	if len(shared) > fewGroups || reading && slices.ContainsFunc(shared, (*group).readsFirst) {
		return jobs, newBulk(shared)
	}
	for _, g := range shared {
		jobs = append(jobs, s.jobOf(g))
	}
	return jobs, nil
}

func groupsOf(ops []*operation) []*group {
	if len(ops) == 1 {
		return []*group{{ops: ops}}
	}
	var groups []*group
	byTag := make(map[string]*group, len(ops)/2)
	for _, o := range ops {
		g := byTag[o.tag] // nil for a solo operation, which shares no tag with other writes of its step
		if g == nil {
			g = new(group)
			groups, byTag[o.tag] = append(groups, g), g
		}
		g.ops = append(g.ops, o)
	}
	return groups
}

// readsFirst reports whether the group begins with a command that depends on the stored pair.
func (g *group) readsFirst() bool { return g.ops[0].blind().kind == readsFirst }

// jobOf returns the function that executes a group on its own.
func (s *step) jobOf(g *group) func() {
	return func() {
		switch kind := g.ops[0].blind().kind; {
		case len(g.ops) == 1 && kind == setsPairs:
			s.set(g.ops)
		case len(g.ops) == 1 && kind == removesKeys:
			s.remove(g.ops[0])
		default:
			s.settle(g, s.atomically(g))
		}
	}
}

// errContended stops a group whose commits keep meeting conflicts.
var errContended = errors.New("other clients keep changing the keys")

// atomically reads, executes and commits a group, and repeats that after a conflict. errWatched means that a watched
// key has changed.
func (s *step) atomically(g *group) error {
	first := g.ops[0]
	keys, places := distinct(appendKeysOf(nil, g.ops))
	if first.solo && !sameSlot(s.bucket, keys) { // EXEC has checked the keys of a transaction
		return errSlots(first.calls[0].cmd.name)
	}
	waitFor := keys
	if first.watched != nil { // waiting is useless, because the watched keys would have changed by then
		waitFor = nil
	}
	ctx, cancel := s.c.context()
	defer cancel()
	tries, out := 0, reply{v3: s.c.out.v3}
	err := s.c.s.atomically(ctx, s.bucket, keys, waitFor, func(v *view) bool {
		if out.view != nil {
			out.view.restart()
		}
		v.kept, out.view, out.b = &s.kept, v, out.b[:0]
		if tries++; tries > combinedTries && len(g.ops) > 1 {
			v.err = errContended
			return false
		}
		pairs := v.at(places)
		for i, w := range first.watched {
			pairs[len(pairs)-len(first.watched)+i].expect(w.version)
		}
		if first.watched != nil && tries > 1 {
			v.load() // finds out whether a watched key has changed
		}
		act(g.ops, pairs, &out)
		return true
	})
	if out.view != nil {
		out.view.restart()
	}
	if err == nil {
		g.ops[len(g.ops)-1].kept = int64(len(out.b))
		s.kept.Add(int64(len(out.b)))
	}
	return err
}

// settle records the result of a group, unless its operations may fare better in smaller numbers.
func (s *step) settle(g *group, err error) {
	switch several := len(g.ops) > 1; {
	case err == nil, errors.Is(err, kv.ErrUnknown):
	case errors.Is(err, errContended), errors.Is(err, errReadTooMuch) && !s.single, errors.Is(err, kv.ErrTooLarge) && several:
		return
	case errors.Is(err, kv.ErrNoSpace) && several && slices.ContainsFunc(g.ops, func(o *operation) bool { return o.effect&writes == 0 }):
		return // reads and deletes need no disk space
	}
	for _, o := range g.ops {
		o.finish(err)
	}
}

// buffer executes operations on their pairs, and keeps the replies. It returns false if there is no memory for them.
func (s *step) buffer(ops []*operation, pairs []*pair) bool {
	s.meter = view{kept: &s.kept, most: s.c.s.maxKept()}
	s.replies.v3, s.replies.view = s.c.out.v3, &s.meter
	from := len(s.replies.b)
	act(ops, pairs, &s.replies)
	if s.meter.err != nil || !s.single && !s.affordValues() {
		s.meter.restart()
		s.replies.b = s.replies.b[:from]
		return false
	}
	ops[len(ops)-1].kept = s.meter.bytes
	return true
}

// A write with an unknown outcome may still be applied. So the writes that must follow it are refused, unless the
// client has sent them after it received the error.

const errAfterUnknown = replyError("TRYAGAIN an earlier write of this pipeline may still be applied, and this command must not overtake it; nothing was changed")

// noteDoubt records the tags of a write's keys if its outcome is unknown. Call drain before replying.
func (c *conn) noteDoubt(err error, bucket uint64, keys []string) {
	if !errors.Is(err, kv.ErrUnknown) {
		return
	}
	if c.drained = false; c.doubted == nil {
		c.doubted = make(map[string]bool)
	}
	for _, key := range keys {
		c.doubted[sharding.TagOf(bucket, key)] = true
	}
}

// drain receives all commands that the client has sent while a write of unknown outcome was waiting.
func (c *conn) drain() {
	if c.doubted != nil && !c.drained {
		c.drained = c.gather(c.in.maxBytes, func() bool { return true })
	}
}

// overtakes reports whether an operation could take effect before a write that it must follow.
func (p *pipeline) overtakes(o *operation) bool {
	if p.c.doubted == nil || o.effect == 0 {
		return false
	}
	return p.c.s.cfg.FullOrder || o.effect&deletes != 0 ||
		slices.ContainsFunc(o.keys, func(key string) bool { return p.c.doubted[sharding.TagOf(p.bucket, key)] })
}

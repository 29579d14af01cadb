package redis

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// fewUnits is how many units of a step are executed on their own, which lets them take turns with other clients.
	fewUnits = 16
	// jobsAtOnce is how many writes of a step run concurrently.
	jobsAtOnce = 128
)

// step executes one step of a plan: its reads, and then its writes.
type step struct {
	*pipeline
	single bool // the plan has one operation, so nothing is gained by leaving it undone

	room    *memory.Reservation // for the values that it has read; may be nil
	replies resp.Writer         // has the replies that are not sent at once

	scriptsUntil time.Time // when its scripts must have ended
}

// unit has the operations of a step that become one write: those of a tag, or one solo operation.
type unit struct {
	ops       []*operation
	conflicts int // how many of its commits have met a conflict

	// These are set for the units of a bulk.
	pairs []values.Pair  // with distinct keys
	uses  []*values.Pair // one for each key of each operation
}

func (s *step) execute(ops []*operation) {
	var reads, changing []*operation
	for i, o := range ops {
		o.joinStep(s)
		switch {
		case s.overtakes(o):
			o.finish(errAfterUnknown)
		case o.writes || o.combined:
			if changing == nil {
				changing = make([]*operation, 0, len(ops)-i)
			}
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
	s.scriptsUntil = time.Now().Add(cmp.Or(s.c.s.cfg.scriptTime, sharedScriptTime))
	jobs = append(jobs, s.prepare(together)...)
	wait.EachLimited(len(jobs), jobsAtOnce, func(i int) { jobs[i]() })
	for _, o := range changing {
		s.c.noteUnknown(o.err, s.bucket, o.keys)
	}
	s.c.drain()
	s.reply()
}

// divide decides how to write. It returns the writes that need no preparation, and the units that share a read and
// a commit, if any.
func (s *step) divide(ops []*operation, reading bool) (jobs []func(), together *bulk) {
	if len(ops) == 0 {
		return nil, nil
	}
	if s.shareOneSet(ops) {
		return []func(){func() { s.set(ops) }}, nil
	}
	var counters, shared []*unit
	for _, u := range unitsOf(ops) {
		switch first := u.ops[0]; {
		case u.only(values.AddsNumber) && !slices.ContainsFunc(u.ops, func(o *operation) bool { return s.c.s.tooLong(o.keys[0]) }):
			counters = append(counters, u)
		case first.solo || first.watched != nil || slices.ContainsFunc(u.ops, func(o *operation) bool { return s.c.s.queues.contended(s.bucket, o.keys) }):
			jobs = append(jobs, s.jobOf(u))
		default:
			shared = append(shared, u)
		}
	}
	if counters != nil {
		jobs = append(jobs, func() { s.increment(counters) })
	}
	if len(shared) > fewUnits || slices.ContainsFunc(shared, func(u *unit) bool { return len(u.ops) > 1 || reading && u.only(values.ReadsFirst) }) {
		return jobs, newBulk(shared)
	}
	for _, u := range shared {
		jobs = append(jobs, s.jobOf(u))
	}
	return jobs, nil
}

func unitsOf(ops []*operation) []*unit {
	if !slices.ContainsFunc(ops[1:], func(o *operation) bool { return o.tag != ops[0].tag }) {
		return []*unit{{ops: ops}}
	}
	all, units := make([]unit, len(ops)), make([]*unit, 0, len(ops))
	byTag := make(map[string]*unit, len(ops))
	for i, o := range ops {
		if u := byTag[o.tag]; u != nil { // nil for a solo operation, which shares no tag with other writes of its step
			u.ops = append(u.ops, o)
			continue
		}
		u := &all[len(units)]
		u.ops = ops[i : i+1 : i+1] // most units have one operation
		units, byTag[o.tag] = append(units, u), u
	}
	return units
}

// only reports whether all operations of the unit write in a certain way.
func (u *unit) only(kind values.WriteKind) bool {
	return !slices.ContainsFunc(u.ops, func(o *operation) bool { return o.blind().Kind != kind })
}

// jobOf returns the function that executes a unit on its own.
func (s *step) jobOf(u *unit) func() {
	return func() {
		switch {
		case s.shareOneSet(u.ops):
			s.set(u.ops)
		case len(u.ops) == 1 && u.only(values.RemovesKeys):
			s.remove(u.ops[0])
		default:
			s.recordResult(u, s.atomically(u))
		}
	}
}

// combinedTries is after how many conflicts several operations stop sharing a commit. On their own, reads cannot
// conflict, and most writes need no read.
const combinedTries = 4

// errContended leaves a unit undone, because of such conflicts, or because its scripts need a new plan.
var errContended = errors.New("other clients keep changing the keys")

// atomically reads, executes and commits a unit, and repeats that after a conflict. errWatched means that
// a watched key has changed.
func (s *step) atomically(u *unit) error {
	ctx, cancel := s.c.context()
	defer cancel()
	work, places, wanted := u.update()
	out := resp.Writer{V3: s.c.out.V3}
	var last *values.View // the view of the latest run
	work.discard = func() {
		if last != nil {
			last.Restart()
		}
		last, out.Buf, out.Keep = nil, nil, nil
	}
	work.run = func(v *values.View) bool {
		if len(u.ops) > 1 && work.conflicts >= combinedTries {
			v.Err = errContended
			return false
		}
		last, v.Kept, out.Keep = v, &s.kept, v.Keep
		for i, p := range v.Pairs {
			p.Unwanted = !wanted[i]
		}
		act(u.ops, v.At(places), &out, v)
		if v.Err == nil && u.needsNewPlan() {
			v.Err = errContended
		}
		return true
	}
	err := s.c.s.atomically(ctx, s.bucket, work)
	if last != nil {
		last.Restart()
	}
	if err == nil {
		u.ops[len(u.ops)-1].kept = int64(len(out.Buf))
		s.kept.Add(int64(len(out.Buf)))
	}
	return err
}

// update returns the unit's update without its functions. places has the index in its keys for each key of each call, and
// wanted says for each of its keys whether the first command may depend on the stored pair.
func (u *unit) update() (work *update, places []int, wanted []bool) {
	var all []string
	var blind []bool
	work = &update{watched: u.ops[0].watched, conflicts: u.conflicts, onlyVersions: true}
	for _, o := range u.ops {
		for i := range o.calls {
			c := &o.calls[i]
			all = append(all, c.keys...)
			for range c.keys {
				blind = append(blind, c.blind.Kind == values.SetsPairs)
			}
			work.onlyVersions = work.onlyVersions && (len(c.keys) == 0 || c.blind.Kind == values.SetsPairs || c.blind.Kind == values.RemovesKeys)
		}
	}
	work.keys, places = distinct(all)
	for i, place := range places {
		if place < len(wanted) {
			continue
		}
		wanted = append(wanted, !blind[i])
		if !blind[i] {
			work.reads = append(work.reads, all[i])
		}
	}
	return work, places, wanted
}

// recordResult records the result of a unit, unless its operations may fare better in smaller numbers.
func (s *step) recordResult(u *unit, err error) {
	switch several := len(u.ops) > 1; {
	case err == nil, errors.Is(err, kv.ErrUnknown):
	case errors.Is(err, errContended), errors.Is(err, values.ErrReadTooMuch) && !s.single, errors.Is(err, kv.ErrTooLarge) && several:
		return
	case errors.Is(err, kv.ErrNoSpace) && several && slices.ContainsFunc(u.ops, (*operation).needsNoSpace):
		return
	}
	for _, o := range u.ops {
		o.finish(err)
	}
}

// buffer executes operations on their pairs, and keeps the replies. It returns false if there is no memory for them.
func (s *step) buffer(ops []*operation, pairs []*values.Pair) bool {
	s.meter = values.View{Kept: &s.kept, MaxBytes: s.c.s.maxKept()}
	s.replies.V3, s.replies.Keep = s.c.out.V3, s.keep
	from := len(s.replies.Buf)
	act(ops, pairs, &s.replies, &s.meter)
	if s.meter.Err != nil || !s.single && !s.affordValues() {
		s.meter.Restart()
		s.replies.Buf = s.replies.Buf[:from]
		return false
	}
	ops[len(ops)-1].kept = s.meter.Bytes
	return true
}

// A write with an unknown outcome may still be applied. So the commands that must follow it are refused, unless the
// client has sent them after it received the error.

const errAfterUnknown = resp.Error("TRYAGAIN an earlier write of this pipeline may still be applied, and this command must not overtake it; nothing was changed")

// noteUnknown records the tags of a write's keys if its outcome is unknown. Call drain before replying.
func (c *conn) noteUnknown(err error, bucket uint64, keys []string) {
	if !errors.Is(err, kv.ErrUnknown) {
		return
	}
	if disconnects := c.s.cfg.Disconnects; disconnects != nil && disconnects(err) {
		c.broken = err // no further reply is sent
	}
	c.drained = false
	if c.unknownTags == nil {
		c.unknownTags = make(map[string]bool)
	}
	for _, key := range keys {
		c.unknownTags[sharding.TagOf(bucket, key)] = true
	}
}

// drain receives all commands that the client has sent while a write of unknown outcome was waiting.
func (c *conn) drain() {
	if c.unknownTags != nil && !c.drained {
		c.drained = c.gather(c.in.MaxBytes, func() bool { return true })
	}
}

// overtakes reports whether an operation could take effect before a write that it must follow.
func (p *pipeline) overtakes(o *operation) bool {
	if p.c.unknownTags == nil {
		return false
	}
	return !p.byTag() || len(o.keys) == 0 ||
		slices.ContainsFunc(o.keys, func(key string) bool { return p.c.unknownTags[sharding.TagOf(p.bucket, key)] })
}

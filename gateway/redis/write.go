package redis

import (
	"errors"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/cut"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// blindWrite describes how to write without reading first.
type blindWrite struct {
	kind  writeKind
	first int           // for setsPairs: index of the first value; further values follow at every second index
	ttl   time.Duration // for setsPairs
	reply []byte        // for setsPairs
	delta int64         // for addsNumber
}

type writeKind uint8

const (
	readsFirst writeKind = iota // not blind: needs the pairs
	setsPairs
	addsNumber
	removesKeys
)

var replyOK, replyOne = []byte("+OK\r\n"), []byte(":1\r\n")

func integerReply(n int64) []byte {
	var out reply
	out.integer(n)
	return out.b
}

// shareOneSet reports whether operations only set pairs, all with the same TTL. One write then keeps the pairs of each
// slot in order.
func shareOneSet(ops []*operation) bool {
	return !slices.ContainsFunc(ops, func(o *operation) bool {
		w := o.blind()
		return w.kind != setsPairs || w.ttl != ops[0].calls[0].blind.ttl
	})
}

// set sets the pairs of operations, each of which gets the outcomes of its own pairs.
func (s *step) set(ops []*operation) {
	keys := 0
	for _, o := range ops {
		keys += len(o.keys)
	}
	pairs := make([]kv.Pair, 0, keys)
	for _, o := range ops {
		if err := s.c.s.checkKeys(o.keys); err != nil {
			o.finish(err)
			continue
		}
		c := &o.calls[0]
		for i, key := range o.keys {
			pairs = append(pairs, kv.Pair{Key: key, Value: c.args[c.blind.first+2*i]})
		}
	}
	err := s.inBatches("set-many", len(pairs), func(i int) int { return len(pairs[i].Key) + len(pairs[i].Value) }, func(from, to int) error {
		ctx, cancel := s.c.context()
		defer cancel()
		return s.c.s.cfg.Store.Write.SetManyFor(ctx, s.bucket, pairs[from:to], ops[0].calls[0].blind.ttl)
	})
	batch, partly := errors.AsType[*kv.BatchError](err)
	at := 0
	for _, o := range ops {
		if o.done {
			continue
		}
		own := err
		if partly && len(batch.Outcomes) == len(pairs) {
			own = errorOf(batch, batch.Outcomes[at:at+len(o.keys)])
		}
		o.calls[0].reply, at = o.calls[0].blind.reply, at+len(o.keys)
		o.finish(own)
	}
}

// errorOf returns the error for the part of a write with these outcomes; nil if that part was applied.
func errorOf(batch *kv.BatchError, outcomes []kv.Outcome) error {
	if !slices.ContainsFunc(outcomes, func(o kv.Outcome) bool { return o != kv.OutcomeApplied }) {
		return nil
	}
	return &kv.BatchError{Op: batch.Op, Outcomes: outcomes, Err: batch.Err}
}

func (s *step) remove(o *operation) {
	keys, removed := o.keys, 0
	if s.c.s.checkKeys(keys) != nil {
		keys = slices.DeleteFunc(slices.Clone(keys), s.c.s.tooLong)
	}
	err := s.inBatches("remove-many", len(keys), func(i int) int { return len(keys[i]) }, func(from, to int) error {
		ctx, cancel := s.c.context()
		defer cancel()
		n, err := s.c.s.cfg.Store.Write.Remove(ctx, s.bucket, keys[from:to])
		removed += n
		return err
	})
	o.calls[0].reply = integerReply(int64(removed))
	o.finish(err)
}

// inBatches writes n keys in as many batches as the limits require, and stops at the first error. That error has
// the outcomes of all n keys.
func (s *step) inBatches(op string, n int, bytes func(i int) int, write func(from, to int) error) error {
	for from, to := range s.c.s.batches(n, bytes) {
		err := write(from, to)
		if err == nil {
			continue
		}
		batch, sent := errors.AsType[*kv.BatchError](err)
		if from == 0 && (to == n || !sent) {
			return err
		}
		whole := &kv.BatchError{Op: op, Outcomes: slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, n), Err: err}
		for i := range from {
			whole.Outcomes[i] = kv.OutcomeApplied
		}
		if sent {
			copy(whole.Outcomes[from:], batch.Outcomes)
			whole.Op, whole.Err = batch.Op, batch.Err
		}
		return whole
	}
	return nil
}

// batches divides n items of the given sizes into ranges within the limits of a batch.
func (s *Server) batches(n int, bytes func(i int) int) iter.Seq2[int, int] {
	limits := &s.cfg.Limits
	return cut.Slice(n, limits.BatchKeys, limits.BatchBytes, func(i int) (int, int) { return 1, bytes(i) })
}

// sum returns what a group adds to its key; false unless it only increments one key. All numbers have the same sign,
// so the sum overflows exactly if one of the steps does.
func (g *group) sum() (sum int64, ok bool) {
	for i, o := range g.ops {
		w := o.blind()
		switch {
		case w.kind != addsNumber || o.keys[0] != g.ops[0].keys[0]:
			return 0, false
		case i == 0:
		case w.delta < 0 && (sum >= 0 || w.delta < math.MinInt64-sum), w.delta >= 0 && (sum < 0 || w.delta > math.MaxInt64-sum):
			return 0, false
		}
		sum += w.delta
	}
	return sum, true
}

// increment adds to each group's key the sum of its commands' numbers, and replies to each command as if it had run
// alone.
func (s *step) increment(groups []*group) {
	each := make([]coordinator.Increment, len(groups))
	for i, g := range groups {
		each[i].Key = g.ops[0].keys[0]
		each[i].Delta, _ = g.sum()
	}
	ctx, cancel := s.c.context()
	defer cancel()
	s.c.s.cfg.Store.Write.IncrementEach(ctx, s.bucket, each)
	var refused []*group
	for i, g := range groups {
		sum, err := each[i].Sum-each[i].Delta, each[i].Err
		// Not a number, an overflow, or an invalid key: reading the value tells which, and for which commands.
		if (errors.Is(err, kv.ErrInvalid) || errors.Is(err, kv.ErrTooLarge)) && !errors.Is(err, kv.ErrUnknown) {
			refused = append(refused, g)
			continue
		}
		for _, o := range g.ops {
			sum += o.calls[0].blind.delta
			o.calls[0].reply = integerReply(sum)
			o.finish(err)
		}
	}
	wait.EachLimited(len(refused), jobsAtOnce, func(i int) { s.settle(refused[i], s.atomically(refused[i])) })
}

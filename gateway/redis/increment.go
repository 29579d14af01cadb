package redis

import (
	"errors"
	"math"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// usualSumBytes is the size of the reply to an increment whose sum has five digits.
const usualSumBytes = len(":12345\r\n")

// increment executes units that only add to numbers. The shards do the adding, so there are no conflicts.
func (s *step) increment(units []*unit) {
	each := make([]coordinator.Increment, len(units))
	for i, u := range units {
		sum, ok := u.sum()
		if !ok {
			s.incrementInOrder(units)
			return
		}
		each[i] = coordinator.Increment{Key: u.ops[0].keys[0], Delta: sum}
	}
	ctx, cancel := s.c.context()
	defer cancel()
	s.c.s.cfg.Store.Write.IncrementEach(ctx, s.bucket, each)
	var refused []*unit
	replies := resp.Writer{Buf: make([]byte, 0, len(units)*usualSumBytes)}
	for i, u := range units {
		if isInvalid(each[i].Err) { // reading the value tells whether it is not a number, or which commands overflow
			refused = append(refused, u)
			continue
		}
		sum := each[i].Sum - each[i].Delta
		for _, o := range u.ops {
			sum += o.calls[0].blind.Delta
			o.finishWithSum(&replies, sum, each[i].Err)
		}
	}
	wait.EachLimited(len(refused), jobsAtOnce, func(i int) { s.recordResult(refused[i], s.atomically(refused[i])) })
}

// sum returns what a unit adds to its key; false if it has several keys. All numbers have the same sign, so the sum
// overflows exactly if one of the steps does.
func (u *unit) sum() (sum int64, ok bool) {
	for i, o := range u.ops {
		switch delta := o.calls[0].blind.Delta; {
		case o.keys[0] != u.ops[0].keys[0]:
			return 0, false
		case i == 0:
		case delta < 0 && (sum >= 0 || delta < math.MinInt64-sum), delta >= 0 && (sum < 0 || delta > math.MaxInt64-sum):
			return 0, false
		}
		sum += o.calls[0].blind.Delta
	}
	return sum, true
}

func isInvalid(err error) bool {
	return errors.Is(err, kv.ErrInvalid) && !errors.Is(err, kv.ErrUnknown)
}

// finishWithSum finishes an increment, whose reply it keeps in replies.
func (o *operation) finishWithSum(replies *resp.Writer, sum int64, err error) {
	from := len(replies.Buf)
	replies.Integer(sum)
	o.calls[0].reply = slices.Clip(replies.Buf[from:])
	o.finish(err)
}

// incrementInOrder makes each increment separately, in a batch that each shard applies in order.
func (s *step) incrementInOrder(units []*unit) {
	var ops []*operation
	for _, u := range units {
		ops = append(ops, u.ops...)
	}
	increments := make([]kv.Increment, len(ops))
	for i, o := range ops {
		increments[i] = kv.Increment{Key: o.keys[0], Delta: o.calls[0].blind.Delta}
	}
	ctx, cancel := s.c.context()
	defer cancel()
	results, _ := s.c.s.cfg.Store.Write.IncrementMany(ctx, s.bucket, increments, 0) // each result has its error
	var refused []int
	replies := resp.Writer{Buf: make([]byte, 0, len(ops)*usualSumBytes)}
	for i, r := range results {
		if isInvalid(r.Err) {
			refused = append(refused, i)
		} else {
			ops[i].finishWithSum(&replies, r.Sum, r.Err)
		}
	}
	wait.EachLimited(len(refused), jobsAtOnce, func(n int) {
		var out resp.Writer
		o := ops[refused[n]]
		out.Fail(s.explain(o, results[refused[n]].Err))
		o.calls[0].reply = out.Buf
		o.finish(nil)
	})
}

// explain returns the reply to an increment that its shard has refused. It must not run again, because later ones have
// been applied.
func (s *step) explain(o *operation, refusal error) error {
	if errors.Is(refusal, coordinator.ErrOverflow) {
		return values.ErrOverflow
	}
	ctx, cancel := s.c.context()
	defer cancel()
	states, err := s.c.s.cfg.Store.Read.States(ctx, s.bucket, o.keys, coordinator.WithVersion, nil)
	if err == nil && states[0].Type != kv.TypeString {
		return values.ErrWrongType
	}
	return values.ErrNotInteger
}

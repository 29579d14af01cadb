package redis

import (
	"errors"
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
	ops := units[0].ops
	if len(units) > 1 {
		ops = make([]*operation, 0, len(units))
		for _, u := range units {
			ops = append(ops, u.ops...)
		}
	}
	each := make([]coordinator.Increment, len(ops))
	for i, o := range ops {
		each[i] = coordinator.Increment{Key: o.keys[0], Delta: o.calls[0].blind.Delta}
	}
	ordered := len(ops) > len(units)
	s.add(each, ordered)
	var refused []int
	replies := resp.Writer{Buf: make([]byte, 0, len(ops)*usualSumBytes)}
	for i, o := range ops {
		if err := each[i].Err; errors.Is(err, kv.ErrInvalid) && !errors.Is(err, kv.ErrUnknown) {
			refused = append(refused, i)
			continue
		}
		from := len(replies.Buf)
		replies.Integer(each[i].Sum)
		o.calls[0].reply = slices.Clip(replies.Buf[from:])
		o.finish(each[i].Err)
	}
	wait.EachLimited(len(refused), jobsAtOnce, func(n int) {
		if i := refused[n]; ordered {
			var out resp.Writer
			out.Fail(s.explain(ops[i], each[i].Err))
			ops[i].calls[0].reply = out.Buf
			ops[i].finish(nil)
		} else { // reading the value tells whether it is not a number, or too large
			s.recordResult(units[i], s.atomically(units[i]))
		}
	})
}

// add makes increments and sets their results. Only unordered ones can share calls with those of other clients.
func (s *step) add(each []coordinator.Increment, ordered bool) {
	ctx, cancel := s.c.context()
	defer cancel()
	if !ordered {
		s.c.s.cfg.Store.Write.IncrementEach(ctx, s.bucket, each)
		return
	}
	increments := make([]kv.Increment, len(each))
	for i := range each {
		increments[i] = kv.Increment{Key: each[i].Key, Delta: each[i].Delta}
	}
	results, _ := s.c.s.cfg.Store.Write.IncrementMany(ctx, s.bucket, increments, 0) // each result has its error
	for i, r := range results {
		each[i].Sum, each[i].Err = r.Sum, r.Err
	}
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

package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// redisIncrements has Redis clients increment keys of their own, so that every reply must be the next number. Half of them send
// pipelines of INCR on keys in all shards, the others transactions on keys in one slot, which must be equal at all
// times.
type redisIncrements struct {
	redisClients
	sets used[*countedKeys]
}

const (
	incrementClients = 4
	// countedTogether is how many keys are incremented at a time.
	countedTogether = 5
	// countsOfKeys is how often a caller increments its keys before it takes new ones, so that all shards get some.
	countsOfKeys = 100
	redisPace    = 20 * time.Millisecond
)

// countedKeys are keys that one caller increments together.
type countedKeys struct {
	names  []string
	atomic bool
	made   []int64 // increments of each key that were applied
	maybe  []bool  // one more may have been applied
}

func newCountedKeys(caller, n int) *countedKeys {
	k := &countedKeys{atomic: caller%2 == 1, made: make([]int64, countedTogether), maybe: make([]bool, countedTogether)}
	for i := range countedTogether {
		form := "r%d-%d:%d"
		if k.atomic {
			form = "{r%d-%d}%d"
		}
		k.names = append(k.names, fmt.Sprintf(form, caller, n, i))
	}
	return k
}

// Run increments until running ends.
func (r *redisIncrements) Run(ctx, running context.Context) error {
	return r.each(ctx, incrementClients, func(ctx context.Context, c *redisClient) error {
		for n := 0; running.Err() == nil && ctx.Err() == nil; n++ {
			k := r.sets.add(func(int) *countedKeys { return newCountedKeys(c.id, n) })
			if err := r.count(ctx, running, k, c); err != nil {
				return fmt.Errorf("redis: %s via %s: %w", k.names[0], c.node.addr, err)
			}
		}
		return nil
	})
}

// count increments keys until the outcome of an increment is unknown.
func (r *redisIncrements) count(ctx, running context.Context, k *countedKeys, c *redisClient) error {
	for range countsOfKeys {
		if running.Err() != nil || ctx.Err() != nil {
			return nil
		}
		known, err := r.increment(ctx, k, c.anyNode())
		if err != nil || !known {
			return err
		}
		wait.For(running, redisPace)
	}
	return c.node.close() // the caller continues through another node
}

// increment adds 1 to each key. known is false if an outcome is unknown.
func (r *redisIncrements) increment(ctx context.Context, k *countedKeys, node *redisNode) (known bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, longestCall)
	defer cancel()
	var commands [][]string
	for _, name := range k.names {
		commands = append(commands, []string{"INCR", name})
	}
	if k.atomic {
		commands = append(append([][]string{{"MULTI"}}, commands...), []string{"EXEC"})
	}
	answers, err := node.do(ctx, commands...)
	if errors.Is(err, errInvalidReply) {
		return false, err
	}
	known = true
	for i, answer := range k.each(answers, err) {
		if err := k.note(i, answer); err != nil {
			return false, err
		}
		if k.maybe[i] {
			r.outcomeCounts[kv.OutcomeUnknown].Add(1)
			known = false
		} else if _, ok := answer.(int64); ok {
			r.outcomeCounts[kv.OutcomeApplied].Add(1)
		}
	}
	return known, nil
}

// each returns the reply for each key; err for those without a reply.
func (k *countedKeys) each(answers []any, err error) []any {
	all := make([]any, len(k.names))
	for i := range all {
		all[i] = err
	}
	if !k.atomic {
		copy(all, answers)
		return all
	}
	if len(answers) < len(k.names)+2 {
		return all
	}
	executed := answers[len(answers)-1]
	sums, ok := executed.([]any)
	for i := range all {
		if all[i] = executed; ok && i < len(sums) {
			all[i] = sums[i]
		}
	}
	return all
}

// note records a reply, which must be the next number, or an error that a fault explains.
func (k *countedKeys) note(i int, answer any) error {
	if failed, ok := answer.(resp.Error); ok {
		answer = meaningOf(failed)
	}
	switch answer := answer.(type) {
	case int64:
		if k.made[i]++; answer != k.made[i] {
			return fmt.Errorf("%w: INCR of %s answered %d, want %d", errWrongCount, k.names[i], answer, k.made[i])
		}
		return nil
	case error:
		k.maybe[i] = errors.Is(answer, kv.ErrUnknown)
		if Explained(answer) {
			return nil
		}
		return answer
	}
	return fmt.Errorf("%w: %v for INCR of %s", errInvalidReply, answer, k.names[i])
}

var errWrongCount = errors.New("an increment was lost or applied twice")

// Judge reads all keys.
func (r *redisIncrements) Judge(ctx context.Context, route Route) error {
	const page = 200
	for some := range slices.Chunk(r.sets.all, page) {
		var names []string
		for _, k := range some {
			names = append(names, k.names...)
		}
		pairs, err := route.Bucket.GetMany(ctx, names)
		if err != nil {
			return err
		}
		for i, k := range some {
			if err := k.judge(pairs[i*countedTogether:][:countedTogether]); err != nil {
				return err
			}
		}
	}
	return nil
}

// judge compares keys with what their caller has recorded.
func (k *countedKeys) judge(pairs []*kv.Pair) error {
	first := int64(0)
	for i, p := range pairs {
		n := int64(0)
		if p != nil {
			var err error
			if n, err = strconv.ParseInt(string(p.Value), 10, 64); err != nil {
				return err
			}
		}
		if late := k.maybe[i] && n == k.made[i]+1; n != k.made[i] && !late {
			return fmt.Errorf("%w: %s is %d, want %d; one more may have been applied: %v", errWrongCount, k.names[i], n, k.made[i], k.maybe[i])
		}
		if i == 0 {
			first = n
		}
		if k.atomic && n != first {
			return fmt.Errorf("%w: %s is %d and %s is %d, which were only changed together", errWrongCount, k.names[i], n, k.names[0], first)
		}
	}
	return nil
}

func (r *redisIncrements) String() string {
	return fmt.Sprintf("redis: %d increments, each answered with the next number; %d of unknown outcome", r.Done(), r.outcomeCounts[kv.OutcomeUnknown].Load())
}

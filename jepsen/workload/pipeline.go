package workload

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/manykv/manykv/kv"
)

// pipeline has Redis commands to be sent together, and checks their replies. The zero value is empty.
type pipeline struct {
	commands [][]string
	checks   []func(reply any, outcome kv.Outcome) error // one for each command
	// floors has the smallest value that the next command may find in each counter.
	floors map[*sharedCounter]int64
}

func (p *pipeline) add(check func(reply any, outcome kv.Outcome) error, words ...string) {
	p.commands, p.checks = append(p.commands, words), append(p.checks, check)
}

// set adds a SET, or an MSET if there are several keys. They get first and the following multiples of setStep.
func (p *pipeline) set(first int64, keys ...*privateKey) {
	words := []string{"SET"}
	if len(keys) > 1 {
		words[0] = "MSET"
	}
	for i, k := range keys {
		words = append(words, k.name, strconv.FormatInt(first+int64(i)*setStep, 10))
	}
	p.add(func(reply any, outcome kv.Outcome) error {
		if outcome == kv.OutcomeApplied && reply != "OK" {
			return fmt.Errorf("%w: %v", errInvalidReply, reply)
		}
		for i, k := range keys {
			k.set(first+int64(i)*setStep, outcome)
		}
		return nil
	}, words...)
}

func (p *pipeline) increment(k *privateKey) {
	p.add(func(reply any, outcome kv.Outcome) error {
		sum, _ := reply.(int64) // 0 is never right
		return k.incremented(sum, outcome)
	}, "INCR", k.name)
}

func (p *pipeline) count(c *sharedCounter) {
	p.use(c)
	c.sending()
	words := []string{"INCR", c.name}
	if c.field != "" {
		words = []string{"HINCRBY", c.name, c.field, "1"}
	}
	p.add(func(reply any, outcome kv.Outcome) error {
		sum, _ := reply.(int64)
		floor := p.floors[c]
		p.floors[c] = max(floor, sum)
		return c.incremented(sum, floor, outcome)
	}, words...)
}

// use notes what is known about a counter before the pipeline is sent.
func (p *pipeline) use(c *sharedCounter) {
	if p.floors == nil {
		p.floors = make(map[*sharedCounter]int64)
	}
	p.floors[c] = c.floor()
}

// get adds an MGET, or a GET if there is only one key.
func (p *pipeline) get(keys []*privateKey, counters []*sharedCounter) {
	words := []string{"MGET"}
	var reads []func(value int64) error
	for _, k := range keys {
		words, reads = append(words, k.name), append(reads, k.read)
	}
	for _, c := range counters {
		p.use(c)
		words, reads = append(words, c.name), append(reads, func(value int64) error { return c.read(value, p.floors[c]) })
	}
	if len(reads) == 1 {
		words[0] = "GET"
	}
	p.add(func(reply any, outcome kv.Outcome) error {
		if outcome != kv.OutcomeApplied {
			return nil
		}
		values, _ := reply.([]any)
		if len(reads) == 1 {
			values = []any{reply}
		}
		if len(values) != len(reads) {
			return fmt.Errorf("%w: %v", errInvalidReply, reply)
		}
		for i, value := range values {
			if err := readNumber(value, reads[i]); err != nil {
				return err
			}
		}
		return nil
	}, words...)
}

// number adds a GET or an HGET.
func (p *pipeline) number(c cell, read func(value int64) error) {
	p.add(func(reply any, outcome kv.Outcome) error {
		if outcome != kv.OutcomeApplied {
			return nil
		}
		return readNumber(reply, read)
	}, c.command("GET", "HGET")...)
}

// transaction adds the commands of another pipeline between MULTI and EXEC. A node must not refuse it for its keys.
func (p *pipeline) transaction(queued *pipeline) {
	for _, words := range append([][]string{{"MULTI"}}, queued.commands...) {
		p.add(func(any, kv.Outcome) error { return nil }, words...) // EXEC fails if one of them does
	}
	p.add(func(reply any, outcome kv.Outcome) error {
		replies, _ := reply.([]any)
		failed, _ := reply.(error)
		if outcome == kv.OutcomeApplied && len(replies) != len(queued.commands) || failed != nil && strings.Contains(failed.Error(), "must share") {
			return fmt.Errorf("%w: %v", errInvalidReply, reply)
		}
		_, err := queued.check(replies, failed)
		return err
	}, "EXEC")
}

// send sends the pipeline, checks the replies, and counts the outcomes. answered is false if some replies are missing.
func (p *pipeline) send(ctx context.Context, node *redisNode, counts *[kv.OutcomeApplied + 1]atomic.Int64) (answered bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pipelineTime)
	defer cancel()
	replies, failed := node.do(ctx, p.commands...)
	outcomes, err := p.check(replies, failed)
	if err != nil {
		return false, fmt.Errorf("via %s: %w", node.addr, err)
	}
	for outcome, n := range outcomes {
		counts[outcome].Add(n)
	}
	return failed == nil, nil
}

// readNumber passes a value to read; nil counts as 0.
func readNumber(value any, read func(int64) error) error {
	if value == nil {
		return read(0)
	}
	n, err := strconv.ParseInt(fmt.Sprint(value), 10, 64)
	if err != nil {
		return fmt.Errorf("%w: %w", errWrongValue, err)
	}
	return read(n)
}

// check checks the results of redisNode.do, and returns how many commands had each outcome.
func (p *pipeline) check(replies []any, failed error) (outcomes [kv.OutcomeApplied + 1]int64, err error) {
	for i, check := range p.checks {
		var reply any = failed
		if i < len(replies) {
			reply = replies[i]
		}
		outcome, err := outcomeOf(reply)
		if err == nil {
			err = check(reply, outcome)
		}
		if err != nil {
			return outcomes, fmt.Errorf("command %d of %q with the replies %v: %w", i+1, p.commands, replies, err)
		}
		outcomes[outcome]++
	}
	return outcomes, nil
}

// partlyApplied matches the error of an MSET that has set some of its keys. It does not say which ones.
var partlyApplied = regexp.MustCompile(`keys: [1-9]\d* applied`)

// wrongType is a command's result, not a failure: the command's check decides whether it is right.
const wrongType = redisError("WRONGTYPE Operation against a key holding the wrong kind of value")

// outcomeOf returns what a reply, or the error in its place, says about a command. It returns errors that no fault
// explains.
func outcomeOf(reply any) (kv.Outcome, error) {
	if refused, ok := reply.(redisError); ok {
		reply = refused.meaning()
	}
	switch err, failed := reply.(error); {
	case !failed, errors.Is(err, wrongType):
		return kv.OutcomeApplied, nil
	case !Explained(err):
		return kv.OutcomeUnknown, err
	case errors.Is(err, kv.ErrUnknown), partlyApplied.MatchString(err.Error()):
		return kv.OutcomeUnknown, nil
	}
	return kv.OutcomeNotApplied, nil
}

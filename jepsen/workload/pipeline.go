package workload

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/internal/resp"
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

// read adds a command that changes nothing, so that its reply is checked only if it succeeds.
func (p *pipeline) read(check func(reply any) error, words ...string) {
	p.add(func(reply any, outcome kv.Outcome) error {
		if outcome != kv.OutcomeApplied {
			return nil
		}
		return check(reply)
	}, words...)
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
	p.read(func(reply any) error {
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
	p.read(func(reply any) error { return readNumber(reply, read) }, c.command("GET", "HGET")...)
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

// outcomeCounts has the number of commands with each outcome. It is safe for concurrent use.
type outcomeCounts [kv.OutcomeApplied + 1]atomic.Int64

// Done returns the number of commands that succeeded.
func (c *outcomeCounts) Done() int { return int(c[kv.OutcomeApplied].Load()) }

// figures describes the outcomes; commands says what was sent.
func (c *outcomeCounts) figures(commands string) string {
	return fmt.Sprintf("%d %s succeeded, %d were refused or not sent, %d of unknown outcome",
		c.Done(), commands, c[kv.OutcomeNotApplied].Load(), c[kv.OutcomeUnknown].Load())
}

// send sends the pipeline, checks the replies, and counts the outcomes. answered is false if some replies are missing.
func (p *pipeline) send(ctx context.Context, node *redisNode, counts *outcomeCounts) (answered bool, err error) {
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
const wrongType = resp.Error("WRONGTYPE Operation against a key holding the wrong kind of value")

// outcomeOf returns what a reply, or the error in its place, says about a command. It returns errors that no fault
// explains.
func outcomeOf(reply any) (kv.Outcome, error) {
	if refused, ok := reply.(resp.Error); ok {
		reply = meaningOf(refused)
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

// The keys of pipelines, and the values that they may have. All values are numbers; a missing key is 0.

var errWrongValue = errors.New("a write was lost, reordered or wrongly applied, or a read is stale")

// setStep is the distance between the values of sets. No key is incremented that often, so a value tells
// which set it comes from.
const setStep = 1_000_000

// privateKey is a key that only one caller sets and increments. Its methods are called in the order of the commands.
type privateKey struct {
	name    string
	value   int64   // the value after the last acknowledged write
	doubted bool    // a write has an unknown outcome, and may be applied at any time
	maybe   []int64 // the values of such sets

	unknownIncrements int64
}

func (k *privateKey) set(value int64, outcome kv.Outcome) {
	switch outcome {
	case kv.OutcomeApplied:
		k.value = value
	case kv.OutcomeUnknown:
		k.doubted, k.maybe = true, append(k.maybe, value)
	case kv.OutcomeNotApplied:
	}
}

func (k *privateKey) incremented(sum int64, outcome kv.Outcome) error {
	if outcome == kv.OutcomeUnknown {
		k.doubted = true
		k.unknownIncrements++
	}
	if outcome != kv.OutcomeApplied {
		return nil
	}
	err := k.read(sum - 1)
	k.value = sum
	return err
}

func (k *privateKey) read(value int64) error {
	set := value - value%setStep
	if k.value <= value && value <= k.value+k.unknownIncrements || slices.Contains(k.maybe, set) {
		return nil
	}
	return fmt.Errorf("%w: %s was %d, want %d; of unknown outcome are %d increments and the sets %d",
		errWrongValue, k.name, value, k.value, k.unknownIncrements, k.maybe)
}

// counterPool has the counters that callers share, and replaces those that are spent. The zero value is empty.
type counterPool struct {
	mu      sync.Mutex // guards the fields below, while callers run
	current map[int]*sharedCounter
	all     []*sharedCounter // all that were used
}

// counter returns the i-th current counter. place says where the n-th of all counters is stored.
func (p *counterPool) counter(i int, place func(n int) cell) *sharedCounter {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil {
		p.current = make(map[int]*sharedCounter)
	}
	if p.current[i] == nil || p.current[i].spent() {
		p.current[i] = &sharedCounter{cell: place(len(p.all))}
		p.all = append(p.all, p.current[i])
	}
	return p.current[i]
}

// sharedCounter is a key or a field that all callers increment. It is safe for concurrent use.
type sharedCounter struct {
	cell

	mu      sync.Mutex     // guards the fields below
	ceiling int64          // increments that were sent and not refused
	highest int64          // the highest value in any reply
	sums    map[int64]bool // the replies to increments
	doubted bool           // an increment has an unknown outcome
}

// sharedIncrements is how often a counter is incremented before another one replaces it.
const sharedIncrements = 200

// spent reports whether the counter should be replaced. An unknown outcome would excuse a later wrong one.
func (c *sharedCounter) spent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.doubted || c.ceiling >= sharedIncrements
}

// floor returns the smallest value that a command sent from now on may find.
func (c *sharedCounter) floor() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.highest
}

// sending announces an increment.
func (c *sharedCounter) sending() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ceiling++
}

// incremented records the result of an increment that must have found at least floor.
func (c *sharedCounter) incremented(sum, floor int64, outcome kv.Outcome) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case outcome == kv.OutcomeNotApplied:
		c.ceiling--
		return nil
	case outcome == kv.OutcomeUnknown:
		c.doubted = true
		return nil
	case c.sums[sum]:
		return fmt.Errorf("%w: two increments of %v returned %d", errWrongValue, c.cell, sum)
	case c.sums == nil:
		c.sums = make(map[int64]bool)
	}
	c.sums[sum] = true
	return c.saw(sum, floor+1)
}

// final checks a value that was read after all increments.
func (c *sharedCounter) final(value int64) error { return c.read(value, c.floor()) }

func (c *sharedCounter) read(value, floor int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.saw(value, floor)
}

// saw records a value. c.mu must be held.
func (c *sharedCounter) saw(value, floor int64) error {
	if value < floor || value > c.ceiling {
		return fmt.Errorf("%w: %v was %d, want %d to %d", errWrongValue, c.cell, value, floor, c.ceiling)
	}
	c.highest = max(c.highest, value)
	return nil
}

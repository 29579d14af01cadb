package workload

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/manykv/manykv/kv"
)

// The keys of the task Pipelines, and the values that they may have. All values are numbers; a missing key is 0.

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
	if outcome != kv.OutcomeApplied {
		k.doubted = k.doubted || outcome == kv.OutcomeUnknown
		return nil
	}
	err := k.read(sum - 1)
	k.value = sum
	return err
}

func (k *privateKey) read(value int64) error {
	set := value - value%setStep
	if value == k.value || k.doubted && (set <= k.value && k.value < value || slices.Contains(k.maybe, set)) {
		return nil
	}
	return fmt.Errorf("%w: %s was %d, want %d; sets of unknown outcome: %d", errWrongValue, k.name, value, k.value, k.maybe)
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

func (c *sharedCounter) read(value, floor int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.saw(value, floor)
}

// saw records a value. c.mu must be held.
func (c *sharedCounter) saw(value, least int64) error {
	if value < least || value > c.ceiling {
		return fmt.Errorf("%w: %v was %d, want %d to %d", errWrongValue, c.cell, value, least, c.ceiling)
	}
	c.highest = max(c.highest, value)
	return nil
}

package jepsen

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/manykv/manykv/kv"
)

// The keys of the task Pipelines, and the values that they may have. All values are numbers; a missing key is 0.

var errPiped = errors.New("a write was lost, reordered or wrongly applied, or a read is stale")

// setStep is the distance between the values of sets. No key is incremented that often, so a value tells
// which set it comes from.
const setStep = 1_000_000

// privateKey is a key that only one caller sets and increments. Its methods are called in the order of the commands.
type privateKey struct {
	name    string
	value   int64   // after the last acknowledged write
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
	return fmt.Errorf("%w: %s was %d, want %d; sets of unknown outcome: %d", errPiped, k.name, value, k.value, k.maybe)
}

// sharedCounter is a key that all callers increment. It is safe for concurrent use.
type sharedCounter struct {
	name string

	mu      sync.Mutex     // guards the fields below
	most    int64          // increments that were sent and not refused
	highest int64          // of all replies
	sums    map[int64]bool // the replies to increments
	doubted bool           // an increment has an unknown outcome
}

// sharedIncrements is how often a counter is incremented before another one replaces it.
const sharedIncrements = 200

// spent reports whether the counter should be replaced. An unknown outcome would excuse a later wrong one.
func (c *sharedCounter) spent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.doubted || c.most >= sharedIncrements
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
	c.most++
}

// incremented records the result of an increment that must have found at least floor.
func (c *sharedCounter) incremented(sum, floor int64, outcome kv.Outcome) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case outcome == kv.OutcomeNotApplied:
		c.most--
		return nil
	case outcome == kv.OutcomeUnknown:
		c.doubted = true
		return nil
	case c.sums[sum]:
		return fmt.Errorf("%w: two increments of %s returned %d", errPiped, c.name, sum)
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
	if value < least || value > c.most {
		return fmt.Errorf("%w: %s was %d, want %d to %d", errPiped, c.name, value, least, c.most)
	}
	c.highest = max(c.highest, value)
	return nil
}

package resend

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/kv"
)

// cluster gives each item of each call a random outcome, and counts how often items are applied.
type cluster struct {
	t         *rapid.T
	applied   []int
	positions []int        // the items of the last call
	told      []kv.Outcome // what the caller knows about them
}

func (c *cluster) send(positions []int) error {
	if slices.Contains(c.told, kv.OutcomeUnknown) {
		c.t.Fatalf("a new call while the last one has the outcomes %v", c.told)
	}
	if rapid.IntRange(0, 5).Draw(c.t, "unsent") == 5 {
		return kv.ErrTooLarge
	}
	c.positions, c.told = positions, make([]kv.Outcome, len(positions))
	for n, i := range positions {
		c.told[n] = kv.OutcomeUnknown
		if rapid.Bool().Draw(c.t, "applied") {
			c.applied[i]++
		}
	}
	return c.answer()
}

func (c *cluster) settle(failed error) error {
	if rapid.IntRange(0, 9).Draw(c.t, "forgotten") == 9 {
		return Refused(failed, kv.ErrInvalid)
	}
	return c.answer()
}

// answer reveals some of the unknown outcomes.
func (c *cluster) answer() error {
	for n, i := range c.positions {
		switch {
		case rapid.IntRange(0, 5).Draw(c.t, "lost") == 5:
		case c.applied[i] > 0:
			c.told[n] = kv.OutcomeApplied
		default:
			c.told[n] = kv.OutcomeNotApplied
		}
	}
	cause := rapid.SampledFrom([]error{kv.ErrBusy, kv.ErrTooLarge}).Draw(c.t, "cause")
	switch {
	case slices.Contains(c.told, kv.OutcomeUnknown):
		return &kv.BatchError{Outcomes: slices.Clone(c.told), Call: 1, Err: errors.Join(kv.ErrUnknown, cause)}
	case slices.Contains(c.told, kv.OutcomeNotApplied):
		return &kv.BatchError{Outcomes: slices.Clone(c.told), Err: cause}
	default:
		return nil
	}
}

// check compares what an error says with what has happened.
func (c *cluster) check(err error) {
	outcomes := slices.Repeat([]kv.Outcome{kv.OutcomeApplied}, len(c.applied))
	if batch, ok := errors.AsType[*kv.BatchError](err); ok {
		outcomes = batch.Outcomes
	} else if err != nil {
		outcomes = slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, len(c.applied))
	}
	if errors.Is(err, kv.ErrUnknown) != slices.Contains(outcomes, kv.OutcomeUnknown) {
		c.t.Fatalf("the outcomes %v have the error %v", outcomes, err)
	}
	for i, times := range c.applied {
		if times > 1 || times == 1 && outcomes[i] == kv.OutcomeNotApplied || times == 0 && outcomes[i] == kv.OutcomeApplied {
			c.t.Fatalf("item %d was applied %d times, and is reported as %v: %v", i, times, outcomes[i], err)
		}
	}
}

func TestNothingIsAppliedTwiceAndOutcomesAreTrue(t *testing.T) {
	for size := 1; size <= 12; size++ {
		rapid.Check(t, func(t *rapid.T) {
			c := &cluster{t: t, applied: make([]int, size)}
			pauses := rapid.IntRange(0, 30).Draw(t, "pauses")
			err := Write{
				Size: size, Send: c.send, Settle: c.settle,
				Divides: func(err error) bool { return errors.Is(err, kv.ErrTooLarge) },
				Wait: func(error, bool) bool {
					pauses--
					return pauses >= 0
				},
			}.Run().Err()
			c.check(err)
			for n := 0; n < 3 && errors.Is(err, kv.ErrUnknown); n++ {
				err = Retry(err, c.settle)
				c.check(err)
			}
		})
	}
}

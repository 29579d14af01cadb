package kv_test

import (
	"fmt"
	"testing"

	"github.com/manykv/manykv/kv"
)

func ExampleNotApplied() {
	keys := []string{"a", "b", "c"}
	err := &kv.BatchError{ // as from DeleteMany(ctx, keys)
		Outcomes: []kv.Outcome{kv.OutcomeApplied, kv.OutcomeUnknown, kv.OutcomeNotApplied},
		Err:      kv.ErrUnknown,
	}
	fmt.Println("not applied:", kv.NotApplied(err, keys))
	fmt.Println("unknown:", kv.Unknown(err, keys))
	// Output:
	// not applied: [c]
	// unknown: [b]
}

func TestItemsAreSelectedByOutcome(t *testing.T) {
	batch := func(outcomes ...kv.Outcome) error {
		return fmt.Errorf("wrapped: %w", &kv.BatchError{Outcomes: outcomes, Err: kv.ErrUnavailable})
	}
	for _, c := range []struct {
		name                string
		err                 error
		notApplied, unknown string
	}{
		{"success", nil, "", ""},
		{"nothing sent", kv.ErrTooLarge, "abc", ""},
		{"unknown without outcomes", kv.ErrUnknown, "", "abc"},
		{"partly applied", batch(kv.OutcomeNotApplied, kv.OutcomeApplied, kv.OutcomeNotApplied), "ac", ""},
		{"a later version", batch(kv.OutcomeUnknown, 9, kv.OutcomeApplied), "", "ab"},
		{"another write", batch(kv.OutcomeNotApplied), "", "abc"},
	} {
		items := []byte("abc")
		notApplied, unknown := kv.NotApplied(c.err, items), kv.Unknown(c.err, items)
		if string(notApplied) != c.notApplied || string(unknown) != c.unknown {
			t.Errorf("%s: got %q and %q, want %q and %q", c.name, notApplied, unknown, c.notApplied, c.unknown)
		}
	}
}

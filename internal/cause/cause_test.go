package cause

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"
)

func TestOnlyClassesAreHidden(t *testing.T) {
	notSent, own := NewClass("not sent"), &fs.PathError{Op: "open", Err: fs.ErrNotExist}
	for _, given := range []error{fmt.Errorf("%w: %w", notSent, own), errors.Join(&Class{Text: "refused", Within: notSent}, own)} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(given)
		err := Of(ctx)
		if _, isClass := errors.AsType[*Class](err); isClass || errors.Is(err, notSent) {
			t.Errorf("%v shows its class", err)
		}
		if got, _ := errors.AsType[*fs.PathError](err); got != own || !errors.Is(err, given) || !errors.Is(err, fs.ErrNotExist) || err.Error() != given.Error() {
			t.Errorf("%v has lost the caller's own errors", err)
		}
	}
}

func TestACauseMatchesTheErrorOfItsContext(t *testing.T) {
	const step = Internal("the step took too long")
	for _, given := range []error{errors.New("the budget is used up"), NewClass("no such bucket"), fmt.Errorf("another call: %w", step), step} {
		canceled, cancel := context.WithCancelCause(t.Context())
		cancel(given)
		late, stop := context.WithTimeoutCause(t.Context(), 0, given)
		defer stop()
		for _, ctx := range []context.Context{canceled, late} {
			err := Of(ctx)
			if want := given != step; errors.Is(err, ctx.Err()) != want || err.Error() != given.Error() {
				t.Errorf("%q: got %q; want the same text, and a match of %v: %t", given, err, ctx.Err(), want)
			}
		}
	}
	if err := Of(t.Context()); err != nil {
		t.Errorf("got %v for a context that has not ended", err)
	}
}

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

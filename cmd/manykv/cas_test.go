package main

import (
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

func TestAConflictHasItsExitCodeAndNoCounts(t *testing.T) {
	refused := fmt.Errorf("%w: the key has version 9, want 7", kv.ErrConflict)
	for _, c := range []struct {
		err  error
		says string
		code int
	}{
		{&kv.BatchError{Op: "compare-and-swap", Err: refused}, refused.Error(), exitcode.Conflict},
		{refused, refused.Error(), exitcode.Conflict},
		{kv.ErrUnknown, kv.ErrUnknown.Error(), 0},
	} {
		err := conflict(c.err)
		if exit, _ := errors.AsType[exitcode.Exit](err); exit.Code != c.code || err.Error() != c.says {
			t.Errorf("%v: got %v with exit code %d, want %s with %d", c.err, err, exit.Code, c.says, c.code)
		}
	}
	if err := conflict(nil); err != nil {
		t.Errorf("got %v without a conflict", err)
	}
}

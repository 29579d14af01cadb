package main

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/kv"
)

func TestCreatingAMissingBucketSurvivesTheLossOfALeader(t *testing.T) {
	timedOut := fmt.Errorf("%w: %w", kv.ErrUnknown, context.DeadlineExceeded)
	for name, c := range map[string]struct {
		attempts []error
		want     error
	}{
		"refused":         {[]error{kv.ErrInvalid}, kv.ErrInvalid},
		"not applied":     {[]error{kv.ErrUnknown, nil}, nil},
		"applied":         {[]error{kv.ErrUnknown, kv.ErrUnknown, kv.ErrExists}, kv.ErrExists},
		"never known":     {[]error{kv.ErrUnknown, kv.ErrUnavailable, kv.ErrUnavailable}, kv.ErrUnknown},
		"no time is left": {[]error{timedOut}, timedOut},
	} {
		made := 0
		err := createIfMissing(func() error {
			made++
			return c.attempts[made-1]
		})
		if !errors.Is(err, c.want) || made != len(c.attempts) {
			t.Errorf("%s: got %v after %d attempts, want %v after %d", name, err, made, c.want, len(c.attempts))
		}
	}
}

package client

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/kv"
)

func TestARetriedIncrementReportsNoConflict(t *testing.T) {
	_, err := swapResult(7, &kv.BatchError{Outcomes: []kv.Outcome{kv.OutcomeNotApplied}, Err: kv.ErrConflict})
	if !errors.Is(err, kv.ErrUnavailable) || errors.Is(err, kv.ErrConflict) || errors.Is(err, kv.ErrUnknown) {
		t.Errorf("got %v, want only %v", err, kv.ErrUnavailable)
	}
}

package wire

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/kv"
)

// CodeTimeUp tells a caller to treat a shard as if it had been retried until the deadline. Only nodes with
// injected faults send it (package fault): with StatusNotLeader, with an unknown outcome, for a whole
// batch that they coordinate, or for a switch.
const CodeTimeUp kv.Code = 255

// ErrTimeUp takes the place of the context's error in a call that has ended because of CodeTimeUp.
var ErrTimeUp = fmt.Errorf("%w", context.DeadlineExceeded)

// The errors of a switch that has ended because of CodeTimeUp.
var (
	ErrSwitchUnavailable = fmt.Errorf("%w: nothing was changed, because the switch needs every shard: %w", kv.ErrUnavailable, ErrTimeUp)
	ErrSwitchUnanswered  = fmt.Errorf("%w: no answer: %w", kv.ErrUnknown, ErrTimeUp)
)

// Refusal returns the verdict for an error of the meta group with a code.
func Refusal(code kv.Code, err error) Verdict {
	switch {
	case errors.Is(err, ErrSwitchUnavailable):
		return Verdict{Status: StatusNotLeader, Code: CodeTimeUp}
	case errors.Is(err, ErrSwitchUnanswered):
		return Verdict{Status: StatusRefused, Code: CodeTimeUp}
	}
	return Verdict{Status: StatusRefused, Code: code, Detail: err.Error()}
}

// TimeUpError reverses Refusal for CodeTimeUp. It returns nil for other codes.
func (v Verdict) TimeUpError() error {
	switch {
	case v.Code != CodeTimeUp:
		return nil
	case v.Status == StatusNotLeader:
		return ErrSwitchUnavailable
	}
	return ErrSwitchUnanswered
}

// TimeUp reports whether the answer to one call has CodeTimeUp. Either all its results have that code, or none.
func (a *PartAnswer) TimeUp() bool {
	return a.Code == CodeTimeUp || len(a.Results) > 0 && a.Results[0].Code == CodeTimeUp
}

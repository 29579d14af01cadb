package resend

import (
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/kv"
)

// ErrNotBegun is the cause of a retried write of which some keys were not applied. A retry does not
// start those: the caller knows that they were not applied, and may have written something else
// since. It matches kv.ErrUnavailable, after which callers write such keys again. Its text omits that
// word, because the cluster may be healthy.
var ErrNotBegun error = &cause.Class{
	Text:   "a retry only settles unknown outcomes; write the keys that were not applied in a new call",
	Within: kv.ErrUnavailable,
}

// Failure is the state of an unfinished write.
type Failure struct {
	Positions []int // the items of the last call
	Last      error // the error of the last call

	op       string
	outcomes []kv.Outcome // one for each item of the write
	progress bool         // an item has been applied since the last pause
}

// record takes over the result of an attempt at the last call. An error without outcomes leaves
// them as they are, unless it says that they are unknown.
func (f *Failure) record(err error) {
	f.Last = err
	batch, isBatch := errors.AsType[*kv.BatchError](err)
	unknown := isBatch || errors.Is(err, kv.ErrUnknown)
	for n, i := range f.Positions {
		switch {
		case f.outcomes[i] == kv.OutcomeApplied:
			continue
		case err == nil:
			f.outcomes[i] = kv.OutcomeApplied
		case isBatch && n < len(batch.Outcomes):
			f.outcomes[i] = batch.Outcomes[n]
		case unknown:
			f.outcomes[i] = kv.OutcomeUnknown
		}
		f.progress = f.progress || f.outcomes[i] == kv.OutcomeApplied
	}
}

// notApplied returns the items of the last call that are known not to be applied.
func (f *Failure) notApplied() []int {
	return slices.DeleteFunc(slices.Clone(f.Positions), func(i int) bool { return f.outcomes[i] != kv.OutcomeNotApplied })
}

// Err returns the error of the whole write, or nil if f is nil. It is a *kv.BatchError with the
// outcomes of all items, unless nothing was sent.
func (f *Failure) Err() error {
	if f == nil {
		return nil
	}
	last, isBatch := errors.AsType[*kv.BatchError](f.Last)
	unknown := slices.Contains(f.outcomes, kv.OutcomeUnknown)
	if len(f.Positions) == len(f.outcomes) && (isBatch || !unknown) {
		return f.Last
	}
	whole := &kv.BatchError{Op: f.op, Outcomes: slices.Clone(f.outcomes)}
	cause := f.Last
	if isBatch {
		whole.Call, cause = last.Call, last.Err
	}
	if unknown && !errors.Is(cause, kv.ErrUnknown) {
		cause = fmt.Errorf("%w: %w", kv.ErrUnknown, cause)
	}
	whole.Err = &dividedError{cause, f}
	return whole
}

// dividedError is the cause of a write that took several calls. It leads Retry to the last one.
type dividedError struct {
	error
	failure *Failure
}

func (e *dividedError) Unwrap() error { return e.error }

// Retry passes the unsettled call of a failed write to settle, and returns the error of the whole
// write with the outcomes known then. It starts no new call.
func Retry(failed error, settle func(call error) error) error {
	divided, ok := errors.AsType[*dividedError](failed)
	if !ok {
		return settle(failed)
	}
	f := *divided.failure // errors are shared, so they never change
	f.outcomes = slices.Clone(f.outcomes)
	f.record(Retry(f.Last, settle))
	if f.Last == nil {
		if !slices.Contains(f.outcomes, kv.OutcomeNotApplied) {
			return nil
		}
		f.Last = ErrNotBegun
	}
	return f.Err()
}

// Refused returns the error of a retry that sent nothing, for the given reason. It keeps the
// outcomes of the failed write, because an error without them means that nothing was applied.
func Refused(failed, reason error) error {
	if errors.Is(failed, kv.ErrUnknown) {
		reason = &refusedError{reason}
	}
	return withCause(failed, reason)
}

// RefusedAgain returns the error for retrying the result of a refused retry, or nil if failed is
// none. The outcomes stay unknown, but the error does not match kv.ErrUnknown: programs written for 1.1.0
// or older retry for as long as it does, and would never stop.
func RefusedAgain(failed error) error {
	if refused, ok := errors.AsType[*refusedError](failed); ok {
		return withCause(failed, fmt.Errorf("the outcome stays unknown: %w", refused.reason))
	}
	return nil
}

// refusedError is the cause of an unknown outcome that no retry can settle.
type refusedError struct{ reason error }

func (e *refusedError) Error() string   { return fmt.Sprintf("%v: %v", kv.ErrUnknown, e.reason) }
func (e *refusedError) Unwrap() []error { return []error{kv.ErrUnknown, e.reason} }

// withCause returns an error with the outcomes of a failed write, which cannot be retried.
func withCause(failed, cause error) error {
	batch, ok := errors.AsType[*kv.BatchError](failed)
	if !ok {
		return cause
	}
	return &kv.BatchError{Op: batch.Op, Key: batch.Key, Outcomes: slices.Clone(batch.Outcomes), Err: cause}
}

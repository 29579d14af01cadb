package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/coordinator/names"
	"github.com/manykv/manykv/kv"
)

// WriterError lists the failed writes of a Writer. errors.Is matches the cause of each.
type WriterError struct {
	Failed []FailedWrite // never empty
	// Omitted counts failed writes that were reported earlier and are no longer listed. A Writer keeps
	// the newest 10,000, up to 64 MiB. Once it has dropped any, every Flush returns kv.ErrUnknown.
	Omitted int
}

// FailedWrite is a write that was not applied, or may not have been. It is listed until the Writer
// writes its key again, but at least once if its outcome is unknown.
type FailedWrite struct {
	Key    string
	Value  []byte // for Set; read-only, because several errors may share it
	Delete bool   // true for Delete
	// Outcome is kv.OutcomeNotApplied if the write can simply be repeated, or kv.OutcomeUnknown if
	// it may have been applied or may still be applied, even after later writes of the key.
	Outcome kv.Outcome
	Err     error // the cause; writes that were sent together share it
}

// sendBatch writes one batch. Its writes are independent, so those that a replaced bucket has
// refused go to the new contents, even if others have reached the old ones.
func sendBatch[T any](w *Writer, items []T, write func(*Bucket, context.Context, []T) error) error {
	err := w.resolve(write(w.b, w.sending, items))
	first, ok := errors.AsType[*kv.BatchError](err)
	if !ok || w.b.pinned != 0 || !errors.Is(err, ErrBucketReplaced) && !errors.Is(err, names.ErrPaused) {
		return err
	}
	rest := kv.NotApplied(err, items)
	err = sendBatch(w, rest, write)
	if err == nil {
		return nil
	}
	later := outcomesOf(len(rest), err)
	whole := &kv.BatchError{Op: first.Op, Key: first.Key, Outcomes: slices.Clone(first.Outcomes), Err: err}
	for i, outcome := range whole.Outcomes {
		if outcome == kv.OutcomeNotApplied {
			whole.Outcomes[i], later = later[0], later[1:]
		}
	}
	return whole
}

// resolve retries the writes of a call whose outcome is unknown, for up to Config.Timeout. It
// returns the error with the outcomes known then.
func (w *Writer) resolve(err error) error {
	w.giveUpIfDown(err)
	if !canRetry(err) || w.sending.Err() != nil {
		return err
	}
	_, err = w.b.c.Retry(w.sending, err)
	w.giveUpIfDown(err)
	return err
}

func omittedError(writes int) error {
	return fmt.Errorf("%w: the writer no longer lists %d of its failed writes; use a new one", kv.ErrUnknown, writes)
}

func (e *WriterError) Error() string {
	unknown := 0
	for i := range e.Failed {
		if e.Failed[i].Outcome == kv.OutcomeUnknown {
			unknown++
		}
	}
	first := &e.Failed[0]
	writes := "writes"
	if len(e.Failed) == 1 {
		writes = "write"
	}
	text := fmt.Sprintf("%d %s failed: %d not applied, %d unknown; key %q: %v",
		len(e.Failed), writes, len(e.Failed)-unknown, unknown, first.Key, first.Err)
	if e.Omitted > 0 {
		text += "; " + omittedError(e.Omitted).Error()
	}
	return text
}

// Unwrap returns the causes of the failed writes.
func (e *WriterError) Unwrap() (causes []error) {
	for i := range e.Failed {
		if len(causes) == 0 || !errors.Is(causes[len(causes)-1], e.Failed[i].Err) {
			causes = append(causes, e.Failed[i].Err)
		}
	}
	if e.Omitted > 0 {
		causes = append(causes, omittedError(e.Omitted))
	}
	return causes
}

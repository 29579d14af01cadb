package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/kv"
)

// WriterError lists the failed writes of a Writer. errors.Is matches the cause of each.
type WriterError struct {
	Failed []FailedWrite
}

// FailedWrite is a write that was not applied, or may not have been. A write that was not applied
// is omitted if the Writer has written its key since.
type FailedWrite struct {
	Key    string
	Value  []byte // for Set
	Delete bool   // true for Delete
	// Outcome is kv.OutcomeNotApplied if the write can simply be repeated, or kv.OutcomeUnknown if
	// it may have been applied or may still be applied, even after later writes of the key.
	Outcome kv.Outcome
	Err     error // the cause; writes that were sent together share it
}

// resolve retries the writes of a call whose outcome is unknown, for up to Config.Timeout. It
// returns the error with the outcomes known then.
func (w *Writer) resolve(err error) error {
	if !errors.Is(err, kv.ErrUnknown) {
		return err
	}
	_, now := w.b.c.Retry(context.Background(), err)
	if _, told := errors.AsType[*kv.BatchError](now); now == nil || told {
		return now
	}
	return err // the call cannot be retried
}

// note records the failed writes of a call, and drops earlier failures of the same keys: repeating
// those would overwrite newer values.
func (w *Writer) note(keys int, write func(i int) FailedWrite, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.failed) > 0 {
		w.forget(keys, write)
	}
	if err == nil {
		return
	}
	batch, _ := errors.AsType[*kv.BatchError](err)
	for i := range keys {
		f := write(i)
		f.Outcome, f.Err = kv.OutcomeNotApplied, err // nothing was sent
		if batch != nil {
			f.Outcome = batch.Outcomes[i]
		}
		if f.Outcome != kv.OutcomeApplied {
			w.failed = append(w.failed, f)
			w.kept += len(f.Key) + len(f.Value)
		}
	}
}

// forget drops failed writes that newer ones have replaced. The caller holds mu.
func (w *Writer) forget(keys int, write func(i int) FailedWrite) {
	newer := make(map[string]bool, keys)
	for i := range keys {
		newer[write(i).Key] = true
	}
	w.failed = slices.DeleteFunc(w.failed, func(f FailedWrite) bool {
		replaced := f.Outcome == kv.OutcomeNotApplied && newer[f.Key]
		if replaced {
			w.kept -= len(f.Key) + len(f.Value)
		}
		return replaced
	})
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
	return fmt.Sprintf("%d %s failed: %d not applied, %d unknown; key %q: %v", len(e.Failed), writes, len(e.Failed)-unknown, unknown, first.Key, first.Err)
}

// Unwrap returns the causes of the failed writes.
func (e *WriterError) Unwrap() (causes []error) {
	for i := range e.Failed {
		if len(causes) == 0 || !errors.Is(causes[len(causes)-1], e.Failed[i].Err) {
			causes = append(causes, e.Failed[i].Err)
		}
	}
	return causes
}

package client

import (
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/kv"
)

// maxFailures and maxFailedBytes limit a Writer's failed writes, separately for those that Flush has
// reported and those that it has not.
const maxFailures, maxFailedBytes = 10_000, 64 << 20

// writeFailures holds the failed writes of a Writer. Reporting one does not remove it, because
// Flush cannot know whether its caller made the write. Only a later write of the key does.
type writeFailures struct {
	reported   failureList // over the limits, the oldest are dropped
	unreported failureList // at the limits, the Writer accepts no writes
	omitted    int         // number of failures that were dropped
}

// failureList holds failed writes, oldest first.
type failureList struct {
	writes []failure
	bytes  int // size of their keys and values
}

type failure struct {
	FailedWrite
	replaced bool // a later write of the key has taken its place
}

func (f *failure) size() int { return len(f.Key) + len(f.Value) }

func (l *failureList) add(f failure) {
	l.writes = append(l.writes, f)
	l.bytes += f.size()
}

// markReplaced marks the failures that later writes replace, given their outcomes by key.
func (l *failureList) markReplaced(later map[string]kv.Outcome) {
	for i := range l.writes {
		f := &l.writes[i]
		outcome, written := later[f.Key]
		hidesUnknown := f.Outcome == kv.OutcomeUnknown && outcome == kv.OutcomeNotApplied
		f.replaced = f.replaced || written && !hidesUnknown
	}
}

func (l *failureList) deleteFunc(del func(failure) bool) {
	l.writes = slices.DeleteFunc(l.writes, func(f failure) bool {
		if !del(f) {
			return false
		}
		l.bytes -= f.size()
		return true
	})
}

// trim drops the oldest failures that exceed the limits, and returns their number.
func (l *failureList) trim() (dropped int) {
	for len(l.writes)-dropped > maxFailures || l.bytes > maxFailedBytes {
		l.bytes -= l.writes[dropped].size()
		dropped++
	}
	l.writes = slices.Delete(l.writes, 0, dropped)
	return dropped
}

// checkRoom returns an error if too many failures are unreported.
func (fs *writeFailures) checkRoom() error {
	n := len(fs.unreported.writes)
	if n < maxFailures && fs.unreported.bytes < maxFailedBytes {
		return nil
	}
	newest := fs.unreported.writes[n-1].Err
	return fmt.Errorf("%w: %d writes have failed since the last Flush; the newest: %w", kv.ErrBusy, n, newest)
}

// note records the result of a call, and drops earlier failures of the same keys: repeating those
// would overwrite newer values.
func (fs *writeFailures) note(keys int, write func(i int) FailedWrite, err error) {
	if err == nil && len(fs.reported.writes)+len(fs.unreported.writes) == 0 {
		return
	}
	outcomes := outcomesOf(keys, err)
	byKey := make(map[string]kv.Outcome, keys)
	for i, outcome := range outcomes {
		byKey[write(i).Key] = outcome
	}
	fs.reported.markReplaced(byKey)
	fs.reported.deleteFunc(func(f failure) bool { return f.replaced })
	// An unknown write is reported at least once, because it may still overwrite the later one.
	fs.unreported.markReplaced(byKey)
	fs.unreported.deleteFunc(func(f failure) bool { return f.replaced && f.Outcome != kv.OutcomeUnknown })
	for i, outcome := range outcomes {
		if outcome != kv.OutcomeApplied {
			f := write(i)
			f.Outcome, f.Err = outcome, err
			fs.unreported.add(failure{FailedWrite: f})
		}
	}
}

// outcomesOf returns the outcome of each key of a call that has returned err.
func outcomesOf(keys int, err error) []kv.Outcome {
	if batch, ok := errors.AsType[*kv.BatchError](err); ok {
		return batch.Outcomes
	}
	outcome := kv.OutcomeNotApplied // nothing was sent
	switch {
	case err == nil:
		outcome = kv.OutcomeApplied
	case errors.Is(err, kv.ErrUnknown):
		outcome = kv.OutcomeUnknown
	}
	return slices.Repeat([]kv.Outcome{outcome}, keys)
}

// report returns the error of a Flush.
func (fs *writeFailures) report() error {
	if len(fs.unreported.writes) > 0 { // trim as late as possible, so that callers can repeat every write
		fs.omitted += fs.reported.trim()
	}
	var failed []FailedWrite
	for _, f := range fs.reported.writes {
		failed = append(failed, f.FailedWrite)
	}
	for _, f := range fs.unreported.writes {
		failed = append(failed, f.FailedWrite)
		if !f.replaced {
			fs.reported.add(f)
		}
	}
	fs.unreported = failureList{}
	switch {
	case len(failed) > 0:
		return &WriterError{Failed: failed, Omitted: fs.omitted}
	case fs.omitted > 0:
		return omittedError(fs.omitted)
	}
	return nil
}

// Package resend has the one loop that finishes a write with further calls after one has failed.
//
// It promises that no item is applied twice. An item of unknown outcome is only ever settled as
// part of the call that carried it, under that call's number. A new call carries only items that
// are known not to be applied. Otherwise it could overwrite another client's later value.
//
// It refuses to guess: if a call cannot be settled, the write ends and those items stay unknown.
//
// Callers choose which errors are worth a pause or smaller calls. Calls are made one at a time, in
// the order of the items, so the last value of a key wins, and at most one call is unsettled.
package resend

import (
	"errors"
	"iter"
	"slices"

	"github.com/manykv/manykv/kv"
)

// Write is a write of independent items. Size and Send are required.
type Write struct {
	Op   string // names the write in a *kv.BatchError
	Size int    // the number of items

	// Batches yields the bounds of the calls, like chunk.Slice. By default, one call has all items.
	Batches iter.Seq2[int, int]
	// Send writes the items at some positions as a new call. Its error is a *kv.BatchError, unless
	// nothing was sent.
	Send func(positions []int) error
	// Settle repeats a failed call under its own number, like client.Client.Retry.
	Settle func(failed error) error
	// Divides reports whether smaller calls may avoid a refusal.
	Divides func(refusal error) bool
	// Wait pauses before the next attempt, or returns false if there should be none. progress says
	// whether any item has been applied since the last pause.
	Wait func(failed error, progress bool) bool
}

// Run writes all items and returns nil, or stops at the first call that fails for good.
func (w Write) Run() *Failure {
	f := &Failure{op: w.Op, outcomes: slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, w.Size)}
	for queue := w.firstCalls(); len(queue) > 0; {
		f.Positions, queue = queue[0], queue[1:]
		f.record(w.Send(f.Positions))
		wasUnknown := errors.Is(f.Last, kv.ErrUnknown)
		if !w.settle(f) {
			return f
		}
		if f.Last == nil {
			continue
		}
		left := f.notApplied()
		switch {
		case len(f.Positions) > 1 && w.Divides != nil && w.Divides(f.Last):
			halves := slices.Collect(slices.Chunk(left, max((len(left)+1)/2, 1)))
			queue = append(halves, queue...)
		case wasUnknown || w.wait(f): // settling has already paused
			queue = slices.Insert(queue, 0, left)
		default:
			return f
		}
	}
	return nil
}

// firstCalls returns the positions of each call, as long as none fails.
func (w Write) firstCalls() (calls [][]int) {
	all := make([]int, w.Size)
	for i := range all {
		all[i] = i
	}
	if w.Batches == nil {
		return [][]int{all}
	}
	for from, to := range w.Batches {
		calls = append(calls, all[from:to])
	}
	return calls
}

// settle repeats the last call while an outcome is unknown. It returns false if one stays so.
func (w Write) settle(f *Failure) bool {
	for errors.Is(f.Last, kv.ErrUnknown) {
		batch, ok := errors.AsType[*kv.BatchError](f.Last)
		if !ok || batch.Call == 0 || w.Settle == nil || !w.wait(f) {
			return false
		}
		f.record(w.Settle(f.Last))
	}
	return !slices.ContainsFunc(f.Positions, func(i int) bool { return f.outcomes[i] == kv.OutcomeUnknown })
}

func (w Write) wait(f *Failure) bool {
	progress := f.progress
	f.progress = false
	return w.Wait != nil && w.Wait(f.Last, progress)
}

// Pick returns the items at the positions that Write.Send was given. The result may be items itself.
func Pick[T any](items []T, positions []int) []T {
	if len(positions) == len(items) {
		return items
	}
	picked := make([]T, len(positions))
	for n, i := range positions {
		picked[n] = items[i]
	}
	return picked
}

package kv

import "errors"

// NotApplied returns the items of a write that were not applied and never will be, in their order.
// items are the keys, pairs or changes that the write was given, and err is its result, or that of
// its last client.Client.Retry. If nothing was sent, it returns all of them.
//
// Settle unknown outcomes before you write these items again. Otherwise an earlier value of a
// repeated key may still overwrite a later one.
func NotApplied[T any](err error, items []T) []T { return withOutcome(err, items, OutcomeNotApplied) }

// Unknown returns the items of a write that may have been applied, or may still be. The arguments
// are as for NotApplied. If err has another number of outcomes, it says nothing about items, and all
// of them are unknown.
func Unknown[T any](err error, items []T) []T { return withOutcome(err, items, OutcomeUnknown) }

func withOutcome[T any](err error, items []T, want Outcome) []T {
	if err == nil {
		return nil
	}
	batch, isBatch := errors.AsType[*BatchError](err)
	unsent := !isBatch && !errors.Is(err, ErrUnknown)
	var selected []T
	for i, item := range items {
		outcome := OutcomeUnknown // also for outcomes from a later version
		switch {
		case unsent:
			outcome = OutcomeNotApplied
		case isBatch && len(batch.Outcomes) == len(items) && batch.Outcomes[i] <= OutcomeApplied:
			outcome = batch.Outcomes[i]
		}
		if outcome == want {
			selected = append(selected, item)
		}
	}
	return selected
}

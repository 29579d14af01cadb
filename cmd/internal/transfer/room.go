package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// roomPause is the time between attempts to write to full disks. Nodes check their free space as often.
const roomPause = time.Second

// awaitRoom calls write with all items. While disks are full, it calls write again with the items that are not
// applied yet, for up to Config.SpaceWait. A *kv.BatchError that it returns has the outcomes of all items.
func awaitRoom[T any](ctx context.Context, c Config, items []T, write func([]T) error) error {
	err := write(items)
	if !errors.Is(err, kv.ErrNoSpace) || c.SpaceWait <= 0 {
		return err
	}
	all := &kv.BatchError{Op: "set-many", Outcomes: slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, len(items))}
	merge(all, err)
	if c.waiting.Add(1) == 1 {
		c.Note(fmt.Sprintf("waiting up to %v for disk space: %v", c.SpaceWait, all.Err))
	}
	began := time.Now()
	for errors.Is(err, kv.ErrNoSpace) && time.Since(began) < c.SpaceWait && wait.For(ctx, roomPause) {
		var left []T
		for i, outcome := range all.Outcomes {
			if outcome != kv.OutcomeApplied {
				left = append(left, items[i])
			}
		}
		err = write(left)
		merge(all, err)
	}
	if c.waiting.Add(-1) == 0 && err == nil {
		c.Note("the disks have room again")
	}
	if err == nil {
		return nil
	}
	all.Err = fmt.Errorf("after waiting %v for disk space: %w", time.Since(began).Round(time.Second), all.Err)
	return all
}

// merge updates all with the error of an attempt to write its unapplied keys. An unknown outcome stays unknown
// if the attempt did not apply the key.
func merge(all *kv.BatchError, err error) {
	all.Err = err
	attempt, ok := errors.AsType[*kv.BatchError](err)
	if !ok { // it succeeded, or sent nothing
		return
	}
	all.Err = attempt.Err
	outcomes := attempt.Outcomes
	for i := range all.Outcomes {
		if all.Outcomes[i] == kv.OutcomeApplied || len(outcomes) == 0 {
			continue
		}
		if outcomes[0] != kv.OutcomeNotApplied {
			all.Outcomes[i] = outcomes[0]
		}
		outcomes = outcomes[1:]
	}
}

// aged returns changes whose TTLs are shorter by the time that they have waited, so that pairs expire when they
// should.
func aged(changes []kv.Change, waited time.Duration) []kv.Change {
	if waited < roomPause {
		return changes
	}
	changes = slices.Clone(changes)
	for i := range changes {
		if changes[i].TTL > 0 {
			changes[i].TTL = max(changes[i].TTL-waited, time.Millisecond)
		}
	}
	return changes
}

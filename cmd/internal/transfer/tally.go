package transfer

import (
	"context"
	"errors"
	"iter"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// maxConcerned limits how many keys of a failed batch are listed: enough to see what they have in
// common.
const maxConcerned = 10

// Tally counts the outcomes of the keys of several calls.
type Tally struct {
	Calls      int         `json:"calls"`
	Applied    int         `json:"applied"`
	NotApplied int         `json:"not_applied"`
	Unknown    int         `json:"unknown"`
	Expired    int         `json:"expired,omitempty"`           // pairs that had expired, and so deleted their keys
	Metadata   int         `json:"metadata_left_out,omitempty"` // pairs whose metadata was omitted
	Found      *int        `json:"found,omitempty"`             // how many of the deleted keys existed; nil means unknown
	Concerned  []Concerned `json:"concerned,omitempty"`         // the first keys that were not applied or are unknown
}

// Concerned is a key whose write was not applied or has an unknown outcome.
type Concerned struct {
	Key     string `json:"key"`
	Outcome string `json:"outcome"`
}

// add adds the outcome of one call. If a call failed without outcomes, it sent nothing.
func (t *Tally) add(keys []string, err error) {
	t.Calls++
	if err == nil {
		t.Applied += len(keys)
		return
	}
	batch, _ := errors.AsType[*kv.BatchError](err)
	for i, key := range keys {
		outcome := kv.OutcomeNotApplied
		if batch != nil {
			outcome = kv.OutcomeUnknown
			if i < len(batch.Outcomes) {
				outcome = batch.Outcomes[i]
			}
		}
		switch outcome {
		case kv.OutcomeApplied:
			t.Applied++
			continue
		case kv.OutcomeNotApplied:
			t.NotApplied++
		default:
			t.Unknown++
		}
		if len(t.Concerned) < maxConcerned {
			t.Concerned = append(t.Concerned, Concerned{key, outcome.String()})
		}
	}
}

// SetAll sets pairs in batches, one at a time, so that the last occurrence of a key
// wins. It waits while disks are full, but stops at any other failure and reads no further input.
func (c Config) SetAll(ctx context.Context, to setter, pairs iter.Seq2[records.Record, error]) (Tally, error) {
	c = c.WithDefaults()
	expired, metadata := 0, 0
	t, err := writeAll(ctx, pairs, recordSize, recordKey, func(ctx context.Context, batch []records.Record) error {
		changes := recordChanges(batch)
		room := roomWait{cfg: c}
		w := c.newWrite(ctx, to, changes)
		w.Wait = func(failed error, _ bool) bool { return room.pause(ctx, failed) }
		err := room.end(w.Run().Err())

		for i := range batch {
			if batch[i].Metadata {
				metadata++
			}
			if err == nil && changes[i].Do == kv.ChangeDelete {
				expired++
			}
		}
		return err
	})
	t.Applied -= expired
	t.Expired, t.Metadata = expired, metadata
	return t, err
}

// deleter is a bucket to delete from.
type deleter interface {
	ExistsMany(ctx context.Context, keys []string) ([]bool, error)
	DeleteMany(ctx context.Context, keys []string) error
}

// DeleteAll deletes keys in the way in which SetAll sets pairs, and counts those that existed.
func DeleteAll(ctx context.Context, from deleter, keys iter.Seq2[string, error]) (Tally, error) {
	found := new(int)
	t, err := writeAll(ctx, keys, keySize, func(key string) string { return key }, func(ctx context.Context, batch []string) error {
		there, err := from.ExistsMany(ctx, batch)
		if errors.Is(err, kv.ErrTooLarge) { // only some shards would refuse the deletion
			return err
		}
		if err != nil {
			found = nil // the deletion may still succeed
		}
		if err := from.DeleteMany(ctx, batch); err != nil || found == nil {
			return err
		}
		counted := make(map[string]bool)
		for i, key := range batch {
			if there[i] && !counted[key] {
				counted[key] = true
				*found++
			}
		}
		return nil
	})
	if err == nil {
		t.Found = found
	}
	return t, err
}

func writeAll[T any](ctx context.Context, items iter.Seq2[T, error], size func(T) int64, key func(T) string,
	call func(context.Context, []T) error) (Tally, error) {
	var t Tally
	err := forEach(batches(items, size), func(batch []T) error {
		err := call(ctx, batch)
		t.add(keysOf(batch, key), err)
		return err
	})
	return t, err
}

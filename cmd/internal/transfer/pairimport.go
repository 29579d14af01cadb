package transfer

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// pairImport is the part of an import from a file or from Redis that writes the pairs.
type pairImport struct {
	mark    *bookmark
	sender  *Sender
	to      setter
	done    *counter
	earlier int64 // keys imported before the import was resumed
}

func (c Config) newPairImport(ctx context.Context, mark *bookmark, to setter) pairImport {
	sender := mark.newSender(ctx, c)
	return pairImport{mark: mark, sender: sender, to: to, done: newCounter(), earlier: mark.state.Keys - mark.state.Expired}
}

// batch returns a batch that calls write with the pairs. When it is done,
// advance records in the state where the source continues.
func (i *pairImport) batch(pairs []records.Record, write func(context.Context, []records.Record) error, advance func(*importState)) Batch {
	expired := 0
	return Batch{
		Write: func(ctx context.Context) error {
			if len(pairs) == 0 {
				return nil
			}
			left := unexpired(pairs)
			expired = len(pairs) - len(left)
			if err := write(ctx, pairs); err != nil {
				return err
			}
			i.done.add(len(left), totalSize(left, recordSize))
			return nil
		},
		Bytes: totalSize(pairs, recordSize),
		Done: func() {
			advance(&i.mark.state)
			i.mark.state.Keys += int64(len(pairs))
			i.mark.state.Expired += int64(expired)
		},
	}
}

// figures returns the statistics of an import that has ended.
func (i *pairImport) figures() *PairFigures {
	sum := i.done.pairFigures()
	sum.Earlier, sum.Expired = i.earlier, i.mark.state.Expired
	return sum
}

func hasExpired(r records.Record) bool { return !r.Expiry.IsZero() && time.Until(r.Expiry) <= 0 }

// unexpired returns the pairs of a batch that have not expired, and leaves the batch unchanged.
func unexpired(batch []records.Record) []records.Record {
	if !slices.ContainsFunc(batch, hasExpired) {
		return batch
	}
	return slices.DeleteFunc(slices.Clone(batch), hasExpired)
}

// setRecords sets pairs, each with its expiry.
func (i *pairImport) setRecords(ctx context.Context, batch []records.Record) error {
	return i.sender.Set(ctx, i.to, recordChanges(batch))
}

// recordChanges returns the changes that set pairs, with the TTLs that they have left. A pair that has expired
// deletes its key, or the value that it replaces would remain.
func recordChanges(batch []records.Record) []kv.Change {
	changes := make([]kv.Change, len(batch))
	for i := range batch {
		r := &batch[i]
		changes[i] = r.Change()
		switch {
		case hasExpired(*r):
			changes[i] = kv.Change{Key: r.Key, Do: kv.ChangeDelete}
		case !r.Expiry.IsZero():
			changes[i].TTL = max(time.Until(r.Expiry), time.Millisecond)
		}
	}
	return changes
}

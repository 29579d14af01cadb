package fsm

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/openreads"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/sharding"
)

// A row begins with the pair's head, which is its version and expiry, and Pebble cannot change part of a row.
// So a new TTL writes the value again, and a command of a few kilobytes can name gigabytes of values. Leaders
// limit that (commands_measure.go), but a replica must also apply what an older program has committed. Storing the TTL
// in a row of its own would avoid the copy, but every read would pay for it.
//
// A batch therefore copies only a few MiB of values. For the other pairs, it lists the new heads in the shard's
// record, and so decides the whole entry at once. Further batches then rewrite these pairs, and each removes
// its own from the list. Readers wait until the list is empty. After a crash, Open continues with the rest.
// The resulting rows are the same as those of a single batch. On a full disk, compactions remove the old copies
// between the batches (batch_copyroom.go).

// maxCopiedBytes is how much of the stored values a batch may copy. A batch of finishEntry exceeds it by at most
// one value, unless its list is longer. On a small disk it is one table, or two batches could take the room of the compaction that frees them.
const maxCopiedBytes = 4 << 20

// rewriter finishes the entries whose values did not fit into one batch.
type rewriter struct {
	*engine
	flusher *flusher
	regions *regionSet
	disk    *diskSpace
	buffers *bufferLimits
	filters *filterUse
	reads   *openreads.Tracker

	copies copyBudget
}

// Rewrite is apply.SetPair for a value that is already stored.
func (b *rowBatch) Rewrite(at []byte, stamp, expiry uint64, value []byte) error {
	// A batch that has begun to list heads copies no more: for a listed pair, it has returned only the head.
	if b.heads == nil && b.copied+len(value) <= b.maxCopied && b.data.store.rewriter.admitCopy(len(value)) {
		b.copied += len(value)
		return apply.SetPair(b, at, stamp, expiry, value)
	}
	if b.heads == nil {
		b.heads = make(map[string][]byte)
	}
	b.deferred += len(value)
	head := make([]byte, layout.VersionBytes+layout.ExpiryBytes) // the length that events expect
	layout.PutHead(head, stamp, expiry)
	b.heads[string(at)] = head[:layout.HeadBytes(expiry)]
	b.rows = append(b.rows, rowtable.Write{Key: at, Value: head, Hash: rowtable.Hash(at), HeadOnly: true})
	return nil
}

// finishEntries finishes the entries that were interrupted by a crash. No machine may be open.
func (w *rewriter) finishEntries(all []resident) (err error) {
	for _, r := range all {
		if layout.IsUnfinished(r.record) && w.regions.storedDamage(r.shard) == nil {
			err = errors.Join(err, unlessDamage(w.finishStoredEntry(r.shard)))
		}
	}
	return err
}

// finishStoredEntry is finishEntry for a shard that nobody reads.
func (w *rewriter) finishStoredEntry(shard sharding.Shard) error {
	rec, err := readRecord(w.db, shard)
	if err != nil || rec.Unfinished == "" {
		return err
	}
	w.cfg.Logger.Info("finishing an entry that was interrupted", "shard", shard, "index", rec.Index)
	a, err := readArea(w.db, shard, &rec)
	if err == nil {
		err = w.finishEntry(shard, a.Keyspace, &rec)
	}
	if err == nil {
		err = w.flusher.flushMemTables() // so that an older program can open the store, however soon this one ends
	}
	if err != nil {
		return fmt.Errorf("fsm: finishing entry %d of shard %d: %w", rec.Index, shard, err)
	}
	return nil
}

// finishEntry rewrites the pairs that a shard's record lists. The shard's write buffer must be empty.
func (w *rewriter) finishEntry(shard, keyspace sharding.Shard, rec *layout.Record) error {
	for rec.Unfinished != "" {
		failpoint.Point("fsm.rewrite.step")
		if err := w.rewriteNext(shard, keyspace, rec); err != nil {
			return err
		}
	}
	return nil
}

// rewriteNext rewrites the first pairs of the list in one batch. Shards take turns, so that a store needs memory
// for only one such batch.
func (w *rewriter) rewriteNext(shard, keyspace sharding.Shard, rec *layout.Record) error {
	w.copies.rewriting.Lock()
	defer w.copies.rewriting.Unlock()
	step := w.cfg.maxCopiedBytes
	if len(rec.Unfinished) > maxCopiedBytes { // each batch repeats the list, which a large change makes longer than a step
		step = len(rec.Unfinished)
	}
	// A batch that grows by doubling would allocate four times what it holds.
	b := w.db.NewBatchWithSize(step + step/4 + len(rec.Unfinished))
	list := codec.NewDecoder([]byte(rec.Unfinished))
	for more := true; more; more = list.Left() > 0 && b.Len() < step {
		key, head := layout.DecodeHead(list) // decodeRecord has checked the list, unless this process made it
		if err := w.replaceHead(b, append(layout.ShardPrefix(keyspace), key...), head); err != nil {
			return err
		}
	}
	rec.Unfinished = rec.Unfinished[len(rec.Unfinished)-list.Left():]
	if err := b.Set(layout.Key(shard, layout.TagRecord, ""), rec.Append(nil), nil); err != nil {
		return err
	}
	w.makeRoomForStep(b.Len())
	w.reads.AwaitOld()
	if err := w.commitTo(b); err != nil {
		return err
	}
	return b.Close()
}

// replaceHead adds a stored pair to a batch, with another head.
func (w *rewriter) replaceHead(b *pebble.Batch, at, head []byte) error {
	return w.filters.lookupPair(w.db, at, func(stored []byte) error {
		p, err := layout.SplitPair(stored) // also fails if the pair is missing
		if err != nil {
			return fmt.Errorf("reading pair %.64x: %w", at, err)
		}
		op := b.SetDeferred(len(at), len(head)+len(p.Value))
		copy(op.Key, at)
		copy(op.Value, head)
		copy(op.Value[len(head):], p.Value)
		return op.Finish()
	})
}

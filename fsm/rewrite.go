package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/failpoint"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A row begins with the pair's head, which is its version and expiry, and Pebble cannot change part of a row.
// So a new TTL writes the value again, and a command of a few kilobytes can name gigabytes of values. Leaders
// limit that (touched.go), but a replica must also apply what an older program has committed.
//
// A batch therefore copies only a few MiB of values. For the other pairs, it lists the new heads in the shard's
// record, and so decides the whole entry at once. Further batches then rewrite these pairs, and each removes
// its own from the list. Readers wait until the list is empty. After a crash, Open continues with the rest.
// The resulting rows are the same as those of a single batch. On a full disk, compactions remove the old copies
// between the batches (copyroom.go).

// maxCopiedBytes is how much of the stored values a batch may copy. A batch of finishEntry exceeds it by at most
// one value. On a small disk it is one table, or two batches could take the room of the compaction that frees them.
const maxCopiedBytes = 4 << 20

// rewritePair is setPair for a value that is already stored.
func (s *Store) rewritePair(b *rowBatch, at []byte, stamp, expiry uint64, value []byte) error {
	// A batch that has begun to list heads copies no more: for a listed pair, it has returned only the head.
	if b.heads == nil && b.copied+len(value) <= b.maxCopied && s.admitCopy(len(value)) {
		b.copied += len(value)
		return setPair(b, at, stamp, expiry, value)
	}
	if b.heads == nil {
		b.heads = make(map[string][]byte)
	}
	b.deferred += len(value)
	head := make([]byte, versionBytes+expiryBytes) // the length that events expect
	putPairHead(head, stamp, expiry)
	b.heads[string(at)] = head[:pairRowBytes(expiry)]
	b.rows = append(b.rows, rowtable.Write{Key: at, Value: head, HeadOnly: true})
	return nil
}

// encodeHeads encodes new heads for a record, in the order of their keys:
//
//	n × (disk key without the keyspace string · head string)
func encodeHeads(heads map[string][]byte) string {
	if len(heads) == 0 {
		return ""
	}
	var b []byte
	for _, at := range slices.Sorted(maps.Keys(heads)) {
		b = kv.AppendBytes(kv.AppendString(b, at[shardBytes:]), heads[at])
	}
	return string(b)
}

// decodeHead reads the next head of a record's list.
func decodeHead(list *kv.Decoder) (key, head []byte) {
	key, head = list.Bytes(), list.Bytes()
	if p, err := splitPair(head); err != nil || len(p.Value) > 0 || len(key) < pairBytes-shardBytes || binary.BigEndian.Uint64(key) == 0 {
		list.Fail("the head %.32x for the key %.32x, want those of a pair", head, key)
	}
	return key, head
}

// finishEntries finishes the entries that were interrupted by a crash. No machine may be open.
func (s *Store) finishEntries(all []resident) (err error) {
	for _, r := range all {
		if len(r.record) > 0 && r.record[0] == unfinishedRecordFormat && s.storedDamage(r.shard) == nil {
			err = errors.Join(err, unlessDamage(s.finishStoredEntry(r.shard)))
		}
	}
	return err
}

// finishStoredEntry is finishEntry for a shard that nobody reads.
func (s *Store) finishStoredEntry(shard sharding.Shard) error {
	rec, err := readRecord(s.db, shard)
	if err != nil || rec.unfinished == "" {
		return err
	}
	s.cfg.Logger.Info("finishing an entry that was interrupted", "shard", shard, "index", rec.Index)
	a, err := readArea(s.db, shard, &rec)
	if err == nil {
		err = s.finishEntry(shard, a.keyspace, &rec)
	}
	if err == nil {
		err = s.flushMemTables() // so that an older program can open the store, however soon this one ends
	}
	if err != nil {
		return fmt.Errorf("fsm: finishing entry %d of shard %d: %w", rec.Index, shard, err)
	}
	return nil
}

// finishEntry rewrites the pairs that a shard's record lists. The shard's write buffer must be empty.
func (s *Store) finishEntry(shard, keyspace sharding.Shard, rec *record) error {
	for rec.unfinished != "" {
		failpoint.Point("fsm.rewrite.step")
		if err := s.rewriteNext(shard, keyspace, rec); err != nil {
			return err
		}
	}
	return nil
}

// rewriteNext rewrites the first pairs of the list in one batch. Shards take turns, so that a store needs memory
// for only one such batch.
func (s *Store) rewriteNext(shard, keyspace sharding.Shard, rec *record) error {
	s.copies.rewriting.Lock()
	defer s.copies.rewriting.Unlock()
	// A batch that grows by doubling would allocate four times what it holds.
	b := s.db.NewBatchWithSize(s.cfg.maxCopiedBytes + s.cfg.maxCopiedBytes/4 + len(rec.unfinished))
	list := kv.NewDecoder([]byte(rec.unfinished))
	for more := true; more; more = list.Left() > 0 && b.Len() < s.cfg.maxCopiedBytes {
		key, head := decodeHead(list) // decodeRecord has checked the list, unless this process made it
		if err := s.replaceHead(b, append(shardPrefix(keyspace), key...), head); err != nil {
			return err
		}
	}
	rec.unfinished = rec.unfinished[len(rec.unfinished)-list.Left():]
	if err := b.Set(pebblerow.Key(shard, tagRecord, ""), rec.append(nil), nil); err != nil {
		return err
	}
	s.makeRoomForStep(b.Len())
	s.reads.AwaitOld()
	if err := s.commitTo(b); err != nil {
		return err
	}
	return b.Close()
}

// replaceHead adds a stored pair to a batch, with another head.
func (s *Store) replaceHead(b *pebble.Batch, at, head []byte) error {
	return s.lookupPair(s.db, at, func(stored []byte) error {
		p, err := splitPair(stored) // also fails if the pair is missing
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

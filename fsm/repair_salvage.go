package fsm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/salvage"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// If the last copy of a data shard is damaged, a recovery can keep the rows that package salvage calls
// certain. Each pair is then either right or missing, and stays so while the log is applied
// (repair_replay.go). The other rows may be lost, too:
//
//	record           the last snapshot stands in for it. The shard's time is unknown, so pairs with a TTL are left out.
//	keyspace         nothing is salvaged, unless newer pairs show that the shard has its own keyspace
//	sessions, pieces all are left out. If the log completes a large change, the keys in its unreadable pieces keep their
//	                 earlier values: this is the only exception to the rule above.
//	expiries         they are derived from the pairs
//	orders           the catalogue sends them again
//	indexes, marks   they are never copied
//
// The catalogue is not salvaged: without some of its rows, it would grant access and drop buckets.

// ErrUnsalvageable means that no pair of a damaged state can be trusted.
var ErrUnsalvageable = errors.New("nothing can be salvaged")

// Salvage is what is left of a data shard's damaged state. It is valid while its store is open.
type Salvage struct {
	shard      sharding.Shard
	record     layout.Record
	recordLost bool // the rows may be from a later position than record
	keyspace   sharding.Shard
	own, pairs *salvage.Tables   // the tables with the shard's own rows, and those with its keyspace
	heads      map[string][]byte // those of an unfinished entry, by disk key without the keyspace
}

// Salvage finds the damage of a data shard in a read-only store. snapshot and slots are used if the
// state's position is unreadable. The state must have reached snapshot, which may be zero, and own
// at least those slots.
func (rp *repairer) Salvage(ctx context.Context, shard sharding.Shard, snapshot Position, slots sharding.Range) (*Salvage, error) {
	if err := rp.acquire(); err != nil {
		return nil, err
	}
	defer rp.release()
	own, err := rp.salvageTables(ctx, shard)
	if err != nil {
		return nil, err
	}
	v := &Salvage{shard: shard, own: own, pairs: own, record: layout.Record{Position: snapshot, Owns: true, Owned: slots}}
	if err := v.findRecord(ctx); err != nil {
		return nil, err
	}
	if v.keyspace, err = v.findKeyspace(ctx); err == nil && v.keyspace != shard {
		v.pairs, err = rp.salvageTables(ctx, v.keyspace)
	}
	if err != nil {
		return nil, err
	}
	return v, nil
}

// salvageTables finds the damage in the tables of a shard or a keyspace.
func (rp *repairer) salvageTables(ctx context.Context, prefix sharding.Shard) (*salvage.Tables, error) {
	cfg := salvage.Config{FS: rp.cfg.FS, Dir: rp.cfg.Dir, Options: rp.pebbleOptions.MakeReaderOptions(), Cache: rp.blocks.Cache}
	tables, err := salvage.Open(ctx, cfg, rp.db, shardSpan(prefix))
	if err != nil {
		return nil, err
	}
	err = pebblefs.VerifyManifest(rp.cfg.FS, rp.cfg.Dir) // last, so that it also fails if the whole disk has
	if _, ofSystem := errors.AsType[syscall.Errno](err); err != nil && !ofSystem {
		return nil, fmt.Errorf("%w, because it is unknown which tables are current: %w", ErrUnsalvageable, err)
	}
	return tables, err
}

func (v *Salvage) findRecord(ctx context.Context) error {
	row, err := v.own.Get(ctx, layout.Key(v.shard, layout.TagRecord, ""))
	switch {
	case err != nil:
		return err
	case !row.Certain && v.record.Index == 0:
		return fmt.Errorf("%w, because the state's position in the log is unknown", ErrUnsalvageable)
	case !row.Certain:
		v.recordLost = true
		return nil
	case !row.Found:
		return fmt.Errorf("%w, because the store has no state of the shard", ErrUnsalvageable)
	}
	if v.record, err = layout.DecodeRecord(row.Value); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsalvageable, err)
	}
	v.heads = make(map[string][]byte)
	for list := codec.NewDecoder([]byte(v.record.Unfinished)); list.Left() > 0; {
		key, head := layout.DecodeHead(list)
		v.heads[string(key)] = head
	}
	v.record.Unfinished = ""
	return nil
}

// findKeyspace never guesses, because a keyspace that the shard has left may still have its old pairs.
func (v *Salvage) findKeyspace(ctx context.Context) (sharding.Shard, error) {
	key := layout.LocalKey(v.shard, layout.LocalKeyspace)
	row, err := v.own.Get(ctx, key)
	if err != nil || row.Certain && !row.Found {
		return v.shard, err
	}
	if row.Certain {
		r, err := layout.DecodeResidence(row.Value)
		return r.Keyspace, err
	}
	a, inUse := layout.Area{Keyspace: v.shard, Owned: v.Slots()}, false
	err = v.own.AfterGapsAt(key).Scan(ctx, keyspaceRows(v.shard), func(row salvage.Row) error {
		_, owned := a.Find(row.Key[layout.ShardBytes:])
		inUse = inUse || owned
		return nil
	})
	if err == nil && !inUse {
		err = fmt.Errorf("%w, because it is unknown which pairs in the store are the shard's current ones", ErrUnsalvageable)
	}
	return v.shard, err
}

// Position returns the position from which the log must be applied.
func (v *Salvage) Position() Position { return v.record.Position }

// Slots returns the slots that the shard owns at that position.
func (v *Salvage) Slots() sharding.Range { return v.record.Slots() }

// TableBytes returns the size of the tables with the shard's pairs, which other shards may share.
func (v *Salvage) TableBytes() uint64 { return v.pairs.Bytes() }

// Lossless reports whether the damage has cost no row, for example because it has passed.
func (v *Salvage) Lossless() bool {
	return !v.own.HasGap(ownRows(v.shard)) && !v.pairs.HasGap(keyspaceRows(v.keyspace))
}

// Affects reports whether pairs of a bucket in some slots may be lost.
func (v *Salvage) Affects(bucket uint64, slots sharding.Range) bool {
	start, end := (&layout.Area{Keyspace: v.keyspace, Owned: slots}).Pairs(bucket)
	return v.sessionsLost() || v.pairs.HasGap(pebble.KeyRange{Start: start, End: end})
}

// sessionsLost reports whether rows are lost that decide if a command is applied.
func (v *Salvage) sessionsLost() bool {
	return v.recordLost || v.own.HasGap(pebble.KeyRange{Start: layout.NumberedKey(v.shard, layout.TagFence), End: ownRows(v.shard).End})
}

// SalvageCount says how many pairs a Salvage keeps. It loses at most Withheld + Unreadable, and
// those in UncountedBytes.
type SalvageCount struct {
	Kept           uint64 `json:"kept"`
	Withheld       uint64 `json:"withheld"`        // readable pairs that may have been overwritten or deleted, or have expired
	Unreadable     uint64 `json:"unreadable"`      // rows in bad blocks, including old versions and deletions
	UncountedBytes uint64 `json:"uncounted_bytes"` // the size of the tables that cannot be read at all
}

// Count counts the pairs in some of the shard's slots.
func (v *Salvage) Count(ctx context.Context, slots sharding.Range) (c SalvageCount, err error) {
	c.Unreadable, c.UncountedBytes = v.pairs.Unreadable(func(gap pebble.KeyRange) bool { return v.mayHavePairs(gap, slots) })
	err = v.eachPair(ctx, slots, func(row salvage.Row, p Pair) error {
		switch {
		case layout.ExpiredBy(&p, v.record.Time) || keyspaceBucketOf(row.Key).bucket == kv.ReceiptsBucket:
		case row.Certain:
			c.Kept++
		default:
			c.Withheld++
		}
		return nil
	})
	return c, err
}

// mayHavePairs reports whether a range of keys may contain pairs in some slots.
func (v *Salvage) mayHavePairs(keys pebble.KeyRange, slots sharding.Range) bool {
	pairs := v.pairRows()
	inOneBucket := len(keys.Start) >= layout.BucketBytes && bytes.HasPrefix(keys.End, keys.Start[:layout.BucketBytes])
	if inOneBucket && keyspaceBucketOf(keys.Start).bucket != 0 {
		pairs.Start, pairs.End = (&layout.Area{Keyspace: v.keyspace, Owned: slots}).Pairs(keyspaceBucketOf(keys.Start).bucket)
	}
	return pairs.OverlapsKeyRange(bytes.Compare, keys)
}

func (v *Salvage) pairRows() pebble.KeyRange {
	return pebble.KeyRange{Start: layout.AppendPrefix(nil, v.keyspace, 1), End: keyspaceRows(v.keyspace).End}
}

// eachPair visits the readable pairs in some slots.
func (v *Salvage) eachPair(ctx context.Context, slots sharding.Range, visit func(salvage.Row, Pair) error) error {
	a := layout.Area{Keyspace: v.keyspace, Owned: slots}
	return v.pairs.Scan(ctx, v.pairRows(), func(row salvage.Row) error {
		if _, owned := a.Find(row.Key[layout.ShardBytes:]); !owned {
			return nil
		}
		p, err := layout.SplitPair(row.Value)
		if head := v.heads[string(row.Key[layout.ShardBytes:])]; err == nil && head != nil {
			row.Value = slices.Concat(head, p.Value)
			p, err = layout.SplitPair(row.Value)
		}
		if err != nil {
			return err
		}
		if v.recordLost && p.End != 0 {
			row.Certain = false
		}
		return visit(row, p)
	})
}

// CopyTo replaces the shard's state in another store. The entries that follow must be applied with
// the returned Replay.
func (v *Salvage) CopyTo(ctx context.Context, to *Store) (*Replay, error) {
	err := v.own.Confirm(ctx)
	if err == nil && v.pairs != v.own {
		err = v.pairs.Confirm(ctx)
	}
	if err != nil {
		return nil, err
	}
	st, err := to.beginStaging(v.shard)
	if err != nil {
		return nil, err
	}
	err = st.locked(func() error {
		if err := v.stage(ctx, st); err != nil {
			return errors.Join(err, st.remove(err))
		}
		st.position, st.complete = v.Position(), true
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := to.Restore(v.shard); err != nil {
		return nil, err
	}
	return &Replay{from: v, sessionsLost: v.sessionsLost()}, v.fileExpiries(ctx, to)
}

// stage writes the certain rows, except for expiries.
func (v *Salvage) stage(ctx context.Context, st *staging) error {
	if err := st.add([]byte(layout.RecordKey), v.record.Append(nil)); err != nil {
		return err
	}
	add := func(row salvage.Row) error {
		if !row.Certain {
			return nil
		}
		return st.add(row.Key[layout.ShardBytes:], row.Value)
	}
	sessionsLost := v.sessionsLost()
	err := v.own.Scan(ctx, ownRows(v.shard), func(row salvage.Row) error {
		tag := row.Key[layout.BucketBytes]
		if tag == layout.TagRecord || sessionsLost && (tag == layout.TagSpilled || tag == layout.TagSession || tag == layout.TagPiece) {
			return nil
		}
		return add(row)
	})
	if err != nil {
		return err
	}
	if err := v.eachPair(ctx, v.Slots(), func(row salvage.Row, _ Pair) error { return add(row) }); err != nil {
		return err
	}
	return st.tables.Finish()
}

// fileExpiries writes the rows with which sweeps find the copied pairs.
func (v *Salvage) fileExpiries(ctx context.Context, to *Store) error {
	if err := to.acquire(); err != nil {
		return err
	}
	defer to.release()
	a, err := readArea(to.db, v.shard, &v.record)
	if err != nil {
		return err
	}
	b := to.db.NewBatch()
	err = v.eachPair(ctx, v.Slots(), func(row salvage.Row, p Pair) error {
		if !row.Certain || p.End == 0 {
			return nil
		}
		if b.Len() > commitBytes {
			if err := to.commitTo(b); err != nil {
				return err
			}
			b = to.db.NewBatch()
		}
		key := layout.ExpiryKey(a.Keyspace, p.End, keyspaceBucketOf(row.Key).bucket, row.Key[layout.PairBytes:])
		return b.Set(key, binary.BigEndian.AppendUint64(nil, p.End), nil)
	})
	if err := errors.Join(err, to.commitTo(b)); err != nil {
		return err
	}
	return to.reload(v.shard)
}

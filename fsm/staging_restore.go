package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/sharding"
)

// ErrDropped means that the shard was dropped, and this machine with it.
var ErrDropped = errors.New("the shard was dropped from the store")

// restorer replaces or removes the whole state of a shard. It has no state of its own.
type restorer struct {
	*engine
	registry  *registry
	flusher   *flusher
	regions   *regionSet
	keyspaces *keyspaceSet
	stagings  *stagingSet
	rewriter  *rewriter
	repairs   *repairer
}

// Restore replaces the whole state of a shard with its complete staging, and removes the staging.
// Whatever happens, the shard has either its old state or the new one. Once Restore has returned
// nil, the new one is durable. After an error, the staging may be incomplete and must be discarded.
//
// The shard's machine must not be applying. Reads are allowed, and see the old state or the new
// one. The position may go back, which is for raft to decide.
func (rt *restorer) Restore(shard sharding.Shard) error {
	if err := rt.acquire(); err != nil {
		return err
	}
	defer rt.release()
	rt.keyspaces.relocating.RLock()
	defer rt.keyspaces.relocating.RUnlock()
	if err := rt.restore(shard); err != nil {
		if st := rt.registry.machineOf(shard); st != nil && IsDamage(err) { // it may be left between both states
			err = st.stop(err)
		}
		return fmt.Errorf("fsm: restoring shard %d: %w", shard, err)
	}
	return nil
}

func (rt *restorer) restore(shard sharding.Shard) error {
	st := rt.stagings.staged(shard)
	if st == nil {
		return errors.New("no complete staging")
	}
	if err := rt.registry.drainShard(shard); err != nil {
		return err
	}
	before, err := readRecord(rt.db, shard)
	if err != nil {
		return err
	}
	if to := st.position.Index; to < before.Index {
		rt.cfg.Logger.Warn("restore moves a shard to an earlier position", "shard", shard, "from", before.Index, "to", to)
	}
	all, err := rt.keyspaces.residents()
	if err != nil {
		return err
	}
	if err := rt.regions.storedDamage(shard); err != nil { // only Drop removes the corrupt table
		return err
	}
	rows := ownRows(shard)
	own := slices.IndexFunc(all, func(r resident) bool { return r.shard == shard })
	switch {
	case st.Keyspace == shard && alone(all, shard):
		rows = shardSpan(shard)
	case st.Keyspace == shard || own >= 0 && all[own].Keyspace != st.Left: // the shard has split, or begun, since it was staged
		if err := st.move(all); err != nil {
			return err
		}
	}
	others := slices.DeleteFunc(all, func(r resident) bool { return r.shard == shard })
	failpoint.Point("fsm.ingest.before")
	if err := rt.replace(shard, st.tables.Paths, rows); err != nil {
		return err
	}
	if err := rt.rewriter.finishStoredEntry(shard); err != nil { // only the stream of a crashed node can have an unfinished one
		return err
	}
	if err := rt.reload(shard); err != nil {
		return err
	}
	if own < 0 && st.Left != 0 { // DropState has tidied that keyspace, and another shard may have taken it since
		err = rt.keyspaces.recordTidied(shard, st.Residence)
	} else {
		err = rt.keyspaces.leave(shard, st.Residence, others)
	}
	if err != nil {
		return err
	}
	if err := st.discard(fs.ErrClosed); err != nil {
		return err
	}
	failpoint.Point("fsm.restore.done")
	return nil
}

// replace durably replaces rows of a shard with tables, or with nothing. Pebble moves the tables into
// its own directory.
//
// The flush is necessary. If a memtable has rows of the shard, which is nearly always the case,
// Pebble only queues the tables behind it, and without a write-ahead log a crash would then bring
// the old state back. The tables become part of Pebble's manifest, all at once, when their turn to
// be flushed comes.
func (rt *restorer) replace(shard sharding.Shard, tables []string, rows pebble.KeyRange) error {
	d := rt.registry.opened(shard)
	if d != nil {
		d.replacing.Store(true)
		d.memory.BeginReplace()
	}
	if err := rt.removeIndexes(shard); err != nil {
		return err
	}
	// Pebble reads the tables that it has to cut. If one is corrupt, that must fail this call, and not
	// the flush behind which the excise would otherwise be queued.
	if len(rows.End) > layout.ShardBytes {
		if err := rt.flusher.flushMemTables(); err != nil {
			return err
		}
	}
	if d != nil {
		d.ingesting.Lock()
	}
	rt.room.AdmitManifest()
	_, err := rt.db.IngestAndExcise(context.Background(), tables, nil, nil, rows)
	if d != nil {
		if err == nil {
			err = d.locate()
		}
		d.ingesting.Unlock()
	}
	if err == nil {
		err = context.Cause(rt.failed) // Pebble may have reported the error only there: see pebbleLog
	}
	if err != nil {
		return err
	}
	failpoint.Point("fsm.ingest.after")
	if err := rt.flusher.sharedFlush(allShards); err != nil {
		return err
	}
	failpoint.Point("fsm.flush.after")
	return nil
}

// reload makes the shard's machine, if it is open, read its rows again. An error is fatal, because
// the machine would continue with the old state.
func (rt *restorer) reload(shard sharding.Shard) error {
	st := rt.registry.machineOf(shard)
	if st == nil {
		return nil
	}
	if err := rt.loadOrStop(st); err != nil {
		rt.fatal(err)
		return context.Cause(rt.failed)
	}
	return nil
}

// Drop durably removes all rows of a shard, and its staging. A crash before it returns leaves
// either all of the rows or none. A damaged shard stays damaged until those of DamagedWith are
// dropped, too.
//
// The machine of a data shard is closed: from now on it returns ErrDropped, and Data returns a new
// one. The catalogue becomes empty in place, because others hold references to it. The machine must
// not be applying.
func (rt *restorer) Drop(shard sharding.Shard) error {
	if err := rt.acquire(); err != nil {
		return err
	}
	defer rt.release()
	var err error
	if st := rt.stagings.stagingOf(shard); st != nil {
		err = st.discard(ErrDropped)
	}
	if err == nil {
		err = rt.drop(shard)
	}
	if err != nil {
		return fmt.Errorf("fsm: dropping shard %d: %w", shard, err)
	}
	return nil
}

// DropState is Drop, but keeps the staging, so that Restore can replace a damaged state.
func (rt *restorer) DropState(shard sharding.Shard) error {
	if err := rt.acquire(); err != nil {
		return err
	}
	defer rt.release()
	if err := rt.drop(shard); err != nil {
		return fmt.Errorf("fsm: dropping the state of shard %d: %w", shard, err)
	}
	return nil
}

func (rt *restorer) drop(shard sharding.Shard) error {
	if d := rt.registry.opened(shard); d != nil {
		d.dropped.Store(true)
	}
	if err := rt.registry.drainShard(shard); err != nil { // or a later Flush would write them again
		return err
	}
	failpoint.Point("fsm.drop.before")
	err := rt.remove(shard)
	if IsDamage(err) {
		err = rt.repairs.removeDamaged(shard)
	}
	if err != nil {
		return err
	}
	if c, ok := rt.registry.machineOf(shard).(*Catalogue); ok {
		c.damage.Store(nil)
	}
	if err := rt.reload(shard); err != nil {
		return err
	}
	rt.registry.forgetData(shard)
	failpoint.Point("fsm.drop.after")
	return nil
}

// remove durably removes all rows of a shard.
func (rt *restorer) remove(shard sharding.Shard) error {
	rt.keyspaces.relocating.RLock()
	defer rt.keyspaces.relocating.RUnlock()
	all, err := rt.keyspaces.residents()
	if err := cmp.Or(err, rt.regions.storedDamage(shard)); err != nil {
		return err
	}
	if alone(all, shard) {
		return rt.replace(shard, nil, shardSpan(shard))
	}
	i := slices.IndexFunc(all, func(r resident) bool { return r.shard == shard })
	if i < 0 {
		return nil
	}
	if err := rt.removeIndexes(shard); err != nil {
		return err
	}
	r := layout.Residence{Keyspace: shard, Left: all[i].Keyspace}
	b, rows := rt.db.NewBatch(), ownRows(shard)
	err = errors.Join(b.DeleteRange(rows.Start, rows.End, nil), b.Set(layout.LocalKey(shard, layout.LocalKeyspace), r.Append(nil), nil), rt.commitTo(b))
	if err != nil {
		return err
	}
	failpoint.Point("fsm.ingest.after")
	if err := rt.flusher.sharedFlush(allShards); err != nil {
		return err
	}
	failpoint.Point("fsm.flush.after")
	return rt.keyspaces.leave(shard, r, slices.Delete(all, i, i+1))
}

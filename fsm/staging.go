package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/sstwriter"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// stageDir has a directory for each staging: tables with the rows of a stream, which Pebble can
// ingest.
const stageDir = "stage"

// tableBytes is the size of a staging's tables before compression. It is that of Pebble's own
// tables in the last level, where they go.
const tableBytes = 64 << 20

func (e *engine) stagePath(elem ...string) string {
	return e.fs.PathJoin(append([]string{e.cfg.Dir, stageDir}, elem...)...)
}

// stagingSet has the stagings of a store.
type stagingSet struct {
	*engine
	registry  *registry
	keyspaces *keyspaceSet

	mu      sync.Mutex                  // guards byShard; no lock is taken inside it
	byShard map[sharding.Shard]*staging // those that are neither restored nor discarded yet
}

// staging has the rows of a stream, stored next to Pebble, which does not use them until Restore.
type staging struct {
	set      *stagingSet
	shard    sharding.Shard
	replaces int64                        // the size of the shard's rows when the staging began
	saved    atomic.Pointer[savedStaging] // the last checkpoint; nil if there is none

	mu               sync.Mutex // guards the fields below; taken inside the gate
	layout.Residence            // where the shard's rows will be after the restore
	tables           sstwriter.Writer
	key              []byte // disk key of the newest row; its prefix is the shard at first, and later the keyspace
	position         Position
	complete         bool        // Restore may use it
	removed          error       // why it was removed; nil while it exists
	expiry           *time.Timer // set while it is interrupted; see staging_resume.go
}

// Stage reads a stream to its end, verifies it, and keeps its rows for Restore. It returns the
// position of the streamed state. If the stream breaks off, the rows up to the last checkpoint are kept
// for KeepInterrupted, even across a restart (staging_resume.go). After other errors, nothing is kept. A new stream
// replaces a complete or interrupted staging of the shard, but not one that is still being written.
//
// A complete staging does not outlive the store. Dropping the shard also removes its staging; a Stage
// that is writing it then returns ErrDropped.
func (ss *stagingSet) Stage(shard sharding.Shard, from io.Reader) (Position, error) {
	p := &parser{from: from, shard: shard}
	var st *staging
	err := p.header()
	switch {
	case err != nil:
	case p.last != nil:
		st, err = ss.resumeStaging(shard, Checkpoint{p.position, string(p.last)})
	default:
		st, err = ss.beginStaging(shard)
	}
	if err == nil {
		err = st.write(p)
	}
	if err != nil {
		return Position{}, fmt.Errorf("fsm: staging shard %d: %w", shard, err)
	}
	return p.position, nil
}

func (ss *stagingSet) newStaging(shard sharding.Shard, residents func() ([]resident, error)) *staging {
	old, _ := ss.keyspaces.shardBytes(shard, residents) // damaged rows must not prevent their replacement
	return &staging{set: ss, shard: shard, replaces: int64(old), tables: sstwriter.Writer{
		FS: pebblefs.Chunked(ss.fs, ss.room.Account), Dir: ss.stagePath(strconv.FormatUint(uint64(shard), 10)),
		Options: ss.tableOptions, MaxBytes: ss.cfg.tableBytes,
	}}
}

func (ss *stagingSet) beginStaging(shard sharding.Shard) (*staging, error) {
	if err := ss.acquire(); err != nil {
		return nil, err
	}
	defer ss.release()
	if old := ss.stagingOf(shard); old != nil && old.idle() {
		if err := old.discard(fs.ErrClosed); err != nil {
			return nil, err
		}
	}
	if err := ss.registry.drainShard(shard); err != nil {
		return nil, err
	}
	all, err := ss.keyspaces.residents()
	if err != nil {
		return nil, err
	}
	st := ss.newStaging(shard, func() ([]resident, error) { return all, nil })
	st.chooseKeyspace(all)
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.byShard[shard] != nil {
		return nil, errors.New("it is being staged already")
	}
	ss.byShard[shard] = st
	return st, nil
}

// write writes the rows of a stream. It holds no lock while it waits for the stream or for room.
func (st *staging) write(p *parser) error {
	p.row = st.add
	err := p.body(func(block func() error) error {
		if err := st.set.room.AdmitOptional(p.piece.Len()); err != nil {
			return err
		}
		defer st.set.cfg.Budget.Spend(st.set.done, background.Transfer, time.Now())
		return st.locked(func() error {
			if err := block(); err != nil || !st.checkpointDue() {
				return err
			}
			return st.save(p.position)
		})
	})
	return st.locked(func() error {
		if err == nil {
			err = errors.Join(st.tables.Finish(), st.forgetCheckpoint())
		}
		resumable := st.saved.Load() != nil && !errors.Is(err, errStream) && !IsNoRoom(err) && !errors.Is(err, kv.ErrNoSpace)
		if resumable && st.interrupt() == nil {
			return err
		}
		if err != nil {
			return errors.Join(err, st.remove(err))
		}
		st.position, st.complete = p.position, true
		failpoint.Point("fsm.stage.finished")
		return nil
	})
}

// checkpointDue reports whether the next block may fill the current table, or a large row has finished one
// since the last checkpoint. Streams of a few blocks get no checkpoint.
func (st *staging) checkpointDue() bool {
	if st.tables.Written()+int64(st.tables.Pending()) < minTableBytes/2 {
		return false
	}
	begun := len(st.tables.Paths)
	if saved := st.saved.Load(); saved != nil {
		begun -= saved.tables
	}
	return st.tables.Pending()+blockBytes > st.tables.MaxBytes || begun > 1
}

// chooseKeyspace chooses the keyspace of the restored state, given the residents of the store.
func (st *staging) chooseKeyspace(all []resident) {
	st.key = layout.ShardPrefix(st.shard)
	st.Residence = (layout.Residence{Keyspace: st.shard})
	if alone(all, st.shard) {
		return
	}
	st.Keyspace = st.set.keyspaces.newKeyspace(all)
	if i := slices.IndexFunc(all, func(r resident) bool { return r.shard == st.shard }); i >= 0 {
		st.Left = all[i].Keyspace
	}
}

// add writes a row of the stream and, after the record, the row that names the keyspace.
func (st *staging) add(key, value []byte) error {
	if st.Keyspace != st.shard && string(key) >= layout.FirstExpiry && binary.BigEndian.Uint32(st.key) != uint32(st.Keyspace) {
		if err := st.tables.Finish(); err != nil { // so that no table has the rows of shards in between
			return err
		}
		st.key = layout.ShardPrefix(st.Keyspace)
	}
	st.key = append(st.key[:layout.ShardBytes], key...)
	err := st.tables.Add(st.key, value)
	if err == nil && st.Keyspace != st.shard && string(key) == layout.RecordKey {
		err = st.tables.Add(layout.LocalKey(st.shard, layout.LocalKeyspace), st.Append(nil))
	}
	return err
}

// move writes the staged rows again for another keyspace, because the shard was split after they were staged.
func (st *staging) move(all []resident) (err error) {
	staged := st.tables.Paths
	var files []sstable.ReadableFile
	for _, path := range staged {
		f, err := st.set.fs.Open(path)
		if err != nil {
			for _, opened := range files {
				err = errors.Join(err, opened.Close())
			}
			return err
		}
		files = append(files, f) // closed by the iterator
	}
	it, err := pebble.NewExternalIter(st.set.pebbleOptions, nil, [][]sstable.ReadableFile{files})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }() // includes the iterator's own error
	st.chooseKeyspace(all)
	for it.First(); it.Valid(); it.Next() {
		if bytes.Equal(it.Key(), layout.LocalKey(st.shard, layout.LocalKeyspace)) { // add writes another one
			continue
		}
		if err := st.add(it.Key()[layout.ShardBytes:], it.Value()); err != nil {
			return err
		}
	}
	err = st.tables.Finish()
	st.tables.Paths = st.tables.Paths[len(staged):]
	return err
}

// locked calls change while holding the lock, unless the staging was removed.
func (st *staging) locked(change func() error) error {
	if err := st.set.acquire(); err != nil {
		return err
	}
	defer st.set.release()
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.removed != nil {
		return st.removed
	}
	return change()
}

// discard removes the staging, complete or not. The caller holds the gate.
func (st *staging) discard(cause error) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.removed != nil { // another staging may have replaced it
		return nil
	}
	return st.remove(cause)
}

// remove is discard for a caller that holds mu.
func (st *staging) remove(cause error) error {
	st.end(cause)
	err := errors.Join(st.forgetCheckpoint(), st.set.fs.RemoveAll(st.tables.Dir))
	st.set.mu.Lock()
	defer st.set.mu.Unlock()
	delete(st.set.byShard, st.shard)
	return err
}

// end stops all work on the staging. The caller holds mu.
func (st *staging) end(cause error) {
	st.removed, st.complete = cause, false
	st.tables.Abort()
	if st.expiry != nil {
		st.expiry.Stop()
	}
}

// idle reports whether no stream is writing the staging.
func (st *staging) idle() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.complete || st.expiry != nil
}

// stagingOf returns the staging of a shard, or nil if there is none.
func (ss *stagingSet) stagingOf(shard sharding.Shard) *staging {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.byShard[shard]
}

// staged returns the complete staging of a shard, or nil if there is none.
func (ss *stagingSet) staged(shard sharding.Shard) *staging {
	st := ss.stagingOf(shard)
	if st == nil {
		return nil
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.complete {
		return nil
	}
	return st
}

// DiscardStaged removes the complete staging of a shard, if any, but not one that is still being
// written or is interrupted.
func (ss *stagingSet) DiscardStaged(shard sharding.Shard) error {
	if err := ss.acquire(); err != nil {
		return err
	}
	defer ss.release()
	if st := ss.staged(shard); st != nil {
		if err := st.discard(fs.ErrClosed); err != nil {
			return fmt.Errorf("fsm: discarding the staging of shard %d: %w", shard, err)
		}
	}
	return nil
}

// replacedBytes returns how much of the staged data only takes the place of its shards' current
// rows.
func (ss *stagingSet) replacedBytes() (sum int64) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, st := range ss.byShard {
		sum += min(st.tables.Written(), st.replaces)
	}
	return sum
}

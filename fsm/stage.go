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

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/sstwriter"
	"github.com/manykv/manykv/internal/failpoint"
	"github.com/manykv/manykv/sharding"
)

// stageDir has a directory for each staging: tables with the rows of a stream, which Pebble can
// ingest.
const stageDir = "stage"

// tableBytes is the size of a staging's tables before compression. It is that of Pebble's own
// tables in the last level, where they go.
const tableBytes = 64 << 20

func (s *Store) stagePath(elem ...string) string {
	return s.fs.PathJoin(append([]string{s.cfg.Dir, stageDir}, elem...)...)
}

// staging has the rows of a stream, stored next to Pebble, which does not use them until Restore.
type staging struct {
	store    *Store
	shard    sharding.Shard
	replaces int64 // the size of the shard's rows when the staging began

	mu        sync.Mutex // guards the fields below; taken inside store.gate
	residence            // where the shard's rows will be after the restore
	tables    sstwriter.Writer
	key       []byte // disk key of the newest row; its prefix is the shard at first, and later the space
	position  Position
	complete  bool  // Restore may use it
	removed   error // why it was removed; nil while it exists
}

// Stage reads a stream to its end, verifies it, and keeps its rows for Restore. It returns the
// position of the streamed state. After an error, nothing is kept. Stage replaces a complete
// staging of the shard, but returns an error if one is still being written.
//
// A staging does not outlive the store: Close removes it, and Open removes what a crash has left.
// Dropping the shard also removes its staging; a Stage that is writing it then returns ErrDropped.
func (s *Store) Stage(shard sharding.Shard, from io.Reader) (Position, error) {
	st, err := s.beginStaging(shard)
	if err == nil {
		err = st.write(from)
	}
	if err != nil {
		return Position{}, fmt.Errorf("fsm: staging shard %d: %w", shard, err)
	}
	return st.position, nil
}

func (s *Store) beginStaging(shard sharding.Shard) (*staging, error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	if err := s.discardStaged(shard); err != nil {
		return nil, err
	}
	if err := s.drainShard(shard); err != nil {
		return nil, err
	}
	all, err := s.residents()
	if err != nil {
		return nil, err
	}
	old, _ := s.shardBytes(shard, func() ([]resident, error) { return all, nil }) // damaged rows must not prevent their replacement
	st := &staging{store: s, shard: shard, replaces: int64(old), tables: sstwriter.Writer{
		FS: pebblefs.Chunked(s.fs, s.awaitRoom), Dir: s.stagePath(strconv.FormatUint(uint64(shard), 10)),
		Options: s.tableOptions, MaxBytes: s.cfg.tableBytes,
	}}
	st.settle(all)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stagings[shard] != nil {
		return nil, errors.New("it is being staged already")
	}
	s.stagings[shard] = st
	return st, nil
}

// write writes the rows of a stream. It holds no lock while it waits for the stream.
func (st *staging) write(from io.Reader) error {
	p := parser{from: from, shard: st.shard, row: st.add}
	err := p.parse(st.locked)
	return st.locked(func() error {
		if err == nil {
			err = st.tables.Finish()
		}
		if err != nil {
			return errors.Join(err, st.remove(err))
		}
		st.position, st.complete = p.position, true
		failpoint.Point("fsm.stage.finished")
		return nil
	})
}

// settle chooses the space of the restored state, given the residents of the store.
func (st *staging) settle(all []resident) {
	st.key = shardPrefix(st.shard)
	if st.residence = (residence{space: st.shard}); alone(all, st.shard) {
		return
	}
	st.space = st.store.newSpace(all)
	if i := slices.IndexFunc(all, func(r resident) bool { return r.shard == st.shard }); i >= 0 {
		st.left = all[i].space
	}
}

// add writes a row of the stream and, after the record, the row that names the space.
func (st *staging) add(key, value []byte) error {
	if st.space != st.shard && string(key) >= firstExpiry && binary.BigEndian.Uint32(st.key) != uint32(st.space) {
		if err := st.tables.Finish(); err != nil { // so that no table has the rows of shards in between
			return err
		}
		st.key = shardPrefix(st.space)
	}
	st.key = append(st.key[:shardBytes], key...)
	err := st.tables.Add(st.key, value)
	if err == nil && st.space != st.shard && string(key) == recordKey {
		err = st.tables.Add(localKey(st.shard, localSpace), st.append(nil))
	}
	return err
}

// move writes the staged rows again for another space, because the shard was split after they were staged.
func (st *staging) move(all []resident) (err error) {
	staged := st.tables.Paths
	var files []sstable.ReadableFile
	for _, path := range staged {
		f, err := st.store.fs.Open(path)
		if err != nil {
			return err
		}
		files = append(files, f) // closed by the iterator
	}
	options := st.store.options()
	options.EnsureDefaults()
	it, err := pebble.NewExternalIter(options, nil, [][]sstable.ReadableFile{files})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }() // includes the iterator's own error
	st.settle(all)
	for it.First(); it.Valid(); it.Next() {
		if bytes.Equal(it.Key(), localKey(st.shard, localSpace)) { // add writes another one
			continue
		}
		if err := st.add(it.Key()[shardBytes:], it.Value()); err != nil {
			return err
		}
	}
	err = st.tables.Finish()
	st.tables.Paths = st.tables.Paths[len(staged):]
	return err
}

// locked calls change while holding the lock, unless the staging was removed.
func (st *staging) locked(change func() error) error {
	if err := st.store.acquire(); err != nil {
		return err
	}
	defer st.store.release()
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
	st.removed, st.complete = cause, false
	st.tables.Abort()
	err := st.store.fs.RemoveAll(st.tables.Dir)
	st.store.mu.Lock()
	defer st.store.mu.Unlock()
	delete(st.store.stagings, st.shard)
	return err
}

// staged returns the complete staging of a shard, or nil if there is none.
func (s *Store) staged(shard sharding.Shard) *staging {
	s.mu.Lock()
	st := s.stagings[shard]
	s.mu.Unlock()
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
// written.
func (s *Store) DiscardStaged(shard sharding.Shard) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	if err := s.discardStaged(shard); err != nil {
		return fmt.Errorf("fsm: discarding the staging of shard %d: %w", shard, err)
	}
	return nil
}

func (s *Store) discardStaged(shard sharding.Shard) error {
	if st := s.staged(shard); st != nil {
		return st.discard(fs.ErrClosed)
	}
	return nil
}

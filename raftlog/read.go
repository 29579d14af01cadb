package raftlog

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"
)

// Read calls visit for the entries of all current replicas in the log that cfg names, shard by
// shard and sorted by index, until visit returns an error. It changes nothing on disk: where Open
// would make repairs, it stops reading. No Log may be open in the directory; the caller holds its
// lock file.
func Read(cfg Config, visit func(shard uint32, generation uint64, e *raft.Log) error) error {
	l, err := openReadOnly(cfg)
	if err != nil {
		return err
	}
	if err = l.rebuild(); err != nil {
		err = fmt.Errorf("raftlog: %w", err)
	} else {
		err = l.each(func(s *Shard, e *raft.Log, err error) error {
			if err != nil {
				return err
			}
			return visit(s.replica.shard, s.replica.generation, e)
		})
	}
	return errors.Join(err, l.journal.Close())
}

// LastRecordIn is Log.LastRecord for the data directory of a stopped node.
func LastRecordIn(dir string) (uint64, error) {
	kind, err := StoreIn(dir)
	if err != nil {
		return 0, err
	}
	l, err := openReadOnly(Config{Dir: dir, Store: kind})
	if err != nil {
		return 0, err
	}
	last, err := l.journal.LastIndex()
	return last, errors.Join(err, l.journal.Close())
}

// each calls visit for the entries of all current replicas, shard by shard and sorted by index.
// For an entry that cannot be read, visit gets an error.
func (l *Log) each(visit func(s *Shard, e *raft.Log, err error) error) error {
	for _, shard := range l.Shards() {
		s := l.shards[shard]
		for _, part := range s.positions.runs {
			for i, where := range part.at {
				var e raft.Log
				index := part.first + uint64(i)
				err := s.readEntry(index, where, &e)
				if err != nil {
					err = fmt.Errorf("raftlog: shard %d index %d: %w", shard, index, err)
				}
				if err := visit(s, &e, err); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// openReadOnly opens the log that cfg names for reading, without rebuilding the positions.
func openReadOnly(cfg Config) (*Log, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	j, err := openReadOnlyJournal(cfg)
	if err != nil {
		return nil, fmt.Errorf("raftlog: read %s journal in %s: %w", cfg.Store, cfg.Dir, err)
	}
	return newLog(cfg, j), nil
}

func openReadOnlyJournal(cfg Config) (journal, error) {
	dir := filepath.Join(cfg.Dir, journalDir)
	if err := checkKind(dir, cfg.Store); err != nil {
		return nil, err
	}
	if cfg.Store == StoreBolt {
		path := filepath.Join(dir, journalBolt)
		if _, err := os.Stat(path); err != nil {
			return nil, err
		}
		return raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: readOnlyOptions()})
	}
	return openWALReader(dir)
}

func readOnlyOptions() *bbolt.Options { return &bbolt.Options{ReadOnly: true, Timeout: boltLockWait} }

// walReader reads a raft-wal. raft-wal's own Open creates and deletes segments
// and keeps the files open for writing.
type walReader struct {
	journal // nil: it has only the methods that write

	first, last uint64
	codec       wal.BinaryCodec
	segments    []walSegment // ascending
	table       segmentTable
}

type walSegment struct {
	base   uint64
	reader types.SegmentReader // nil if it cannot be opened
	err    error               // why it cannot be opened
}

func openWALReader(dir string) (_ *walReader, err error) {
	state, err := loadState(dir)
	if err != nil {
		return nil, err
	}
	w := &walReader{}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.Close())
		}
	}()
	// raft-wal does not write while it looks for the end of the last segment.
	filer := tableFiler{dir, readOnlyFS{walfs.New()}, &w.table}
	for _, info := range state.Segments {
		if info.Codec != w.codec.ID() {
			return w, fmt.Errorf("segment %s: got codec %d, want %d", segment.FileName(info), info.Codec, w.codec.ID())
		}
		reader, last, err := openSegment(filer, info)
		if err != nil {
			err = fmt.Errorf("segment %s: %w", segment.FileName(info), err)
			last = max(info.BaseIndex, info.MaxIndex) // reading its records returns the error
		}
		if last == 0 {
			continue
		}
		if w.first == 0 {
			w.first = info.MinIndex
		}
		w.last = last
		w.segments = append(w.segments, walSegment{base: info.BaseIndex, reader: reader, err: err})
	}
	return w, nil
}

// openSegment opens a segment and returns its last record, or 0 and no reader if it is empty.
func openSegment(filer tableFiler, info types.SegmentInfo) (types.SegmentReader, uint64, error) {
	if !info.SealTime.IsZero() {
		reader, err := filer.Open(info)
		return reader, info.MaxIndex, err
	}
	tail, err := filer.RecoverTail(info)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil // registered but not yet created
	}
	if err != nil {
		return nil, 0, err
	}
	if tail.LastIndex() == 0 {
		return nil, 0, tail.Close()
	}
	return tail, tail.LastIndex(), nil
}

// loadState reads the metadata of a raft-wal in the same way as its MetaStore.
func loadState(dir string) (state types.PersistentState, err error) {
	path := filepath.Join(dir, metadb.FileName)
	if _, err := os.Stat(path); err != nil {
		return state, err
	}
	db, err := bbolt.Open(path, 0, readOnlyOptions())
	if err != nil {
		return state, fmt.Errorf("open %s: %w", filepath.Base(path), err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	err = db.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket([]byte(metadb.MetaBucket))
		if bucket == nil {
			return fmt.Errorf("%s has no bucket %s", filepath.Base(path), metadb.MetaBucket)
		}
		raw := bucket.Get([]byte(metadb.MetaKey))
		if raw == nil {
			return nil // an empty log
		}
		return json.Unmarshal(raw, &state)
	})
	return state, err
}

func (w *walReader) FirstIndex() (uint64, error) { return w.first, nil }
func (w *walReader) LastIndex() (uint64, error)  { return w.last, nil }

func (w *walReader) GetLog(seq uint64, e *raft.Log) error {
	i, found := slices.BinarySearchFunc(w.segments, seq, func(s walSegment, seq uint64) int {
		return cmp.Compare(s.base, seq)
	})
	if !found {
		i--
	}
	if i < 0 {
		return raft.ErrLogNotFound
	}
	if err := w.segments[i].err; err != nil {
		return err
	}
	raw, err := w.segments[i].reader.GetLog(seq)
	if err != nil {
		return err
	}
	return errors.Join(w.codec.Decode(raw.Bs, e), raw.Close())
}

func (w *walReader) Close() error {
	var errs []error
	for _, s := range w.segments {
		if s.reader != nil {
			errs = append(errs, s.reader.Close())
		}
	}
	return errors.Join(errs...)
}

// readOnlyFS opens files read-only, even if writing is requested.
type readOnlyFS struct{ *walfs.FS }

func (readOnlyFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	return os.Open(filepath.Join(dir, name))
}

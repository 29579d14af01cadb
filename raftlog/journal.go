package raftlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/manykv/manykv/internal/host/durable"
)

const (
	journalDir  = "journal"
	journalBolt = "journal.db" // the boltdb journal, in journalDir

	// boltLockWait is how long to wait for bbolt's file lock: long enough for a process that is
	// closing, and short enough to report the problem to the user soon.
	boltLockWait = time.Second

	// boltDeletePiece is how many records of a bbolt journal to delete in one transaction, which
	// delays the next commit by about 10 ms.
	boltDeletePiece = 1000
)

// openJournal opens the journal that cfg names, and creates it if it does not exist.
func openJournal(cfg Config, segmentBytes int) (journal, error) {
	dir := filepath.Join(cfg.Dir, journalDir)
	if err := makeDir(dir); err != nil {
		return nil, err
	}
	if err := checkKind(dir, cfg.Store); err != nil {
		return nil, err
	}
	watermark, err := readWatermark(dir)
	if err != nil {
		return nil, err
	}
	if err := verifyJournalFile(dir, cfg.Store, watermark); err != nil {
		return nil, err
	}
	var j journal
	table := new(segmentTable)
	if cfg.Store == StoreBolt {
		j, err = openBolt(filepath.Join(dir, journalBolt), watermark)
	} else {
		disk := walDisk{files: walfs.New(), meta: &metadb.BoltMetaDB{}, table: table, fits: cfg.Fits, sync: func() error {
			return errors.Join(rewrite(filepath.Join(dir, metadb.FileName)), durable.Sync(dir))
		}}
		if cfg.Simulated != nil {
			disk.files = simulatedFiles{disk.files, cfg.Simulated}
		}
		j, err = openWAL(dir, disk, watermark, segmentBytes, cfg.Logger)
	}
	if err != nil {
		return nil, err
	}
	if cfg.Simulated != nil {
		j = simulatedJournal{j, cfg.Simulated}
	}
	return segmented{&watermarked{journal: j, path: filepath.Join(dir, watermarkFile)}, table}, nil
}

// checkKind fails if dir has a journal of a kind other than store. Opening an empty journal next to
// it would let a node vote that has lost its log.
func checkKind(dir, store string) error {
	other := journalBolt
	if store == StoreBolt {
		other = metadb.FileName
	}
	_, err := os.Stat(filepath.Join(dir, other))
	switch {
	case err == nil:
		return fmt.Errorf("found %s in %s: the directory has the other kind of journal", other, dir)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// walDisk provides the files of a raft-wal, which are on a real disk except in tests.
type walDisk struct {
	files types.VFS
	meta  types.MetaStore
	table *segmentTable // receives the segments that are opened
	// sync makes the directory and the metadata file durable. It is called after meta has been
	// loaded.
	sync func() error
	fits func(bytes int64) bool // Config.Fits
}

// openWAL opens the raft-wal in dir, after repairing what raft-wal cannot
// repair itself, and closes the metadata with it.
//
// Data that a process wrote but did not sync is visible to its successor, but lost if the power
// then fails. The successor answers others based on that data, so it must be made durable first
// (rewrite). This function does so for file names and metadata, because raft-wal syncs the directory
// only when it creates a segment itself; repairTail does so for records.
func openWAL(dir string, disk walDisk, watermark uint64, segmentBytes int, logger *slog.Logger) (*walJournal, error) {
	j := new(walJournal)
	w, err := func() (*wal.WAL, error) {
		state, err := disk.meta.Load(dir)
		if err != nil {
			return nil, err
		}
		if err := verifySegments(dir, disk.files, state); err != nil {
			return nil, err
		}
		if err := disk.sync(); err != nil {
			return nil, err
		}
		files, err := repairTail(dir, disk, state, watermark)
		if err != nil {
			return nil, err
		}
		filer := exchangingFiler{tableFiler{dir, files, disk.table}, j}
		return wal.Open(dir, wal.WithMetaStore(disk.meta), wal.WithSegmentFiler(filer),
			wal.WithSegmentSize(segmentBytes), wal.WithLogger(errorsOnly(logger)))
	}()
	if err != nil {
		return nil, errors.Join(err, disk.meta.Close())
	}
	j.WAL = w
	return j, nil
}

// errorsOnly returns a logger that passes only raft-wal's errors. Some of them, such as a failed
// rotation, are not reported anywhere else until the next append fails.
func errorsOnly(logger *slog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name:        "raft-wal",
		Level:       hclog.Error,
		DisableTime: true,
		Output:      slog.NewLogLogger(logger.Handler(), slog.LevelError).Writer(),
	})
}

// openBolt opens the bbolt journal at path.
func openBolt(path string, watermark uint64) (*raftboltdb.BoltStore, error) {
	if err := prepareBolt(path); err != nil {
		return nil, err
	}
	// Opening the file for writing commits a transaction, which could overwrite the missing records.
	reader, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: readOnlyOptions()})
	if err != nil {
		return nil, err
	}
	last, err := reader.LastIndex()
	if err := cmp.Or(err, checkEnd(last, watermark), reader.Close()); err != nil {
		return nil, err
	}
	return openBoltFile(path)
}

// prepareBolt makes a bbolt file ready to be opened. It creates a new file under another name first: if bbolt
// crashes while it writes its first pages, it can neither open the file nor tell it from a damaged
// one (bbolt#567). An existing file is renewed before it is read, for the reason given at openWAL.
func prepareBolt(path string) error {
	_, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return makeBolt(path)
	case err != nil:
		return err
	default:
		return rewrite(path)
	}
}

func makeBolt(path string) error {
	unfinished := path + ".new"
	if err := os.RemoveAll(unfinished); err != nil {
		return err
	}
	store, err := openBoltFile(unfinished)
	if err != nil {
		return err
	}
	if err := store.Close(); err != nil {
		return err
	}
	if err := os.Rename(unfinished, path); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}

func openBoltFile(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{
		Timeout:        boltLockWait,
		NoFreelistSync: true, // writing the freelist can cost more than the data
		FreelistType:   bbolt.FreelistMapType,
	}
}

// makeDir creates dir and makes its name, and its parent's, durable.
func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	parent := filepath.Dir(dir)
	if err := durable.Sync(parent); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(parent))
}

// rewrite writes a file again, to make durable what programs see in it. A sync is not enough: after a
// failed sync, the kernel keeps the data that could not be written, and skips it in later syncs. No
// other process may have the file open.
func rewrite(path string) (err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buf := make([]byte, scanBytes)
	for at := int64(0); ; {
		n, err := f.ReadAt(buf, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		// bbolt's files grow with holes, which need not be filled.
		if used := bytes.TrimRight(buf[:n], "\x00"); len(used) > 0 {
			if _, err := f.WriteAt(used, at); err != nil {
				return err
			}
		}
		at += int64(n)
		if err != nil {
			return f.Sync()
		}
	}
}

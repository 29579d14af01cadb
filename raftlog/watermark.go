package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"
)

// A journal cannot show by itself that its end is missing: a damaged last record looks like a torn
// write, and a lost last segment like one that was not created yet. So the number of each record,
// once it is durable, is written to a separate file: the watermark. A journal that ends below its
// watermark is damaged.
//
// The file is not synced, which would double the time of a commit. After a power cut, or after a
// version that ignores it has run, it may be too low or unreadable. It is never too high.

// watermarkFile is in journalDir. It has a u64, encoded like a value of the vote file.
const (
	watermarkFile  = "watermark"
	watermarkBytes = sumBytes + 8
)

// readWatermark returns a record that is known to have been durable, or 0.
func readWatermark(dir string) (uint64, error) {
	b, err := os.ReadFile(filepath.Join(dir, watermarkFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	if payload, err := openValue(nil, b); err == nil && len(b) == watermarkBytes {
		return binary.BigEndian.Uint64(payload), nil
	}
	return 0, nil
}

// checkEnd fails if a journal's last record is below its watermark.
func checkEnd(last, watermark uint64) error {
	if last < watermark {
		return fmt.Errorf("the journal is damaged: it is readable up to record %d, want %d or more", last, watermark)
	}
	return nil
}

// watermarked is a journal that maintains its watermark.
type watermarked struct {
	journal
	path string
	file *os.File // nil until the first record is written
}

func (w *watermarked) StoreLog(record *raft.Log) error {
	if err := w.journal.StoreLog(record); err != nil {
		return err
	}
	if err := w.raise(record.Index); !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	return nil // a full disk needs a few records to free space
}

func (w *watermarked) raise(record uint64) (err error) {
	if w.file == nil {
		if w.file, err = os.OpenFile(w.path, os.O_WRONLY|os.O_CREATE, 0o600); err != nil {
			return err
		}
	}
	_, err = w.file.WriteAt(sealValue(nil, binary.BigEndian.AppendUint64(nil, record)), 0)
	return err
}

func (w *watermarked) Close() error {
	if w.file == nil {
		return w.journal.Close()
	}
	return errors.Join(w.journal.Close(), w.file.Close())
}

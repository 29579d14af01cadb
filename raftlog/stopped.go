package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"

	"go.etcd.io/bbolt"
)

// StoreIn returns the kind of journal (Config.Store) in a node's directory.
func StoreIn(dir string) (string, error) {
	_, err := os.Stat(filepath.Join(dir, journalDir, journalBolt))
	switch {
	case err == nil:
		return StoreBolt, nil
	case errors.Is(err, fs.ErrNotExist):
		return StoreWAL, nil
	}
	return "", fmt.Errorf("raftlog: %w", err)
}

// ReadVotes opens the vote file of a stopped node without changing it. Any damage in it is an
// error.
func ReadVotes(path string) (*Votes, error) {
	if err := verifyVotes(path); err != nil {
		return nil, fmt.Errorf("raftlog: read votes %s: %w", path, err)
	}
	store, err := openVoteFile(path, true)
	if err != nil {
		return nil, fmt.Errorf("raftlog: read votes %s: %w", path, err)
	}
	return startVotes(store, nil), nil
}

// verifyVotes reads all values. bbolt panics on a broken page, and causes a memory fault if the
// file is too short.
func verifyVotes(path string) (err error) {
	db, err := bbolt.Open(path, 0, readOnlyOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the file is damaged: %v", p)
		}
	}()
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(key, value []byte) error {
				_, err := openValue(key, value)
				return err
			})
		})
	})
}

package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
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

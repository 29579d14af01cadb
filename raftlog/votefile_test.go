package raftlog

import (
	"errors"
	"path/filepath"
	"testing"
)

// Released versions use the vote file through raft-boltdb, also after a downgrade.
func TestVoteFileHasTheFormatOfRaftBoltDB(t *testing.T) {
	path := filepath.Join(t.TempDir(), "votes.db")
	library, err := openBolt(path)
	must(t, err)
	must(t, errors.Join(library.Set([]byte("old"), []byte("1")), library.Close()))
	ours, err := openVoteFile(path, false)
	must(t, err)
	old, err := ours.Get([]byte("old"))
	must(t, errors.Join(err, ours.Set([]stableValue{{[]byte("new"), old}}), ours.Close()))
	library, err = openBolt(path)
	must(t, err)
	got, err := library.Get([]byte("new"))
	must(t, errors.Join(err, library.Close()))
	if string(got) != "1" {
		t.Errorf("got %q, want 1", got)
	}
}

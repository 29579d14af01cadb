package raftlog

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// Released versions use the vote file through raft-boltdb, also after a downgrade.
func TestVoteFileHasTheFormatOfRaftBoltDB(t *testing.T) {
	path := filepath.Join(t.TempDir(), "votes.db")
	library, err := openBolt(path, 0)
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(library.Set([]byte("old"), []byte("1")), library.Close()))
	ours, err := openVoteFile(path, false)
	testkit.Must(t, err)
	old, err := ours.Get([]byte("old"))
	testkit.Must(t, errors.Join(err, ours.Set([]stableValue{{[]byte("new"), old}}), ours.Close()))
	library, err = openBolt(path, 0)
	testkit.Must(t, err)
	got, err := library.Get([]byte("new"))
	testkit.Must(t, errors.Join(err, library.Close()))
	if string(got) != "1" {
		t.Errorf("got %q, want 1", got)
	}
}

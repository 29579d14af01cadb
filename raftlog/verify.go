package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/manykv/manykv/raftlog/internal/boltcheck"
)

// Frames and votes have checksums, but the structures through which the libraries find them have
// none. The checks in this file run before a library may change anything. They compare what the
// files state twice anyway, so they also work for files that other versions have written.

// The buckets of raft-boltdb's files, and of raft-wal's metadata.
var (
	storeBuckets = []string{voteBucket, "logs"}
	metaBuckets  = []string{metadb.MetaBucket, metadb.StableBucket}
)

// verifyBolt verifies a bbolt file; see boltcheck.Check.
func verifyBolt(path string, buckets []string, visit boltcheck.Visit) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := boltcheck.Check(f, info.Size(), buckets, visit); err != nil {
		return fmt.Errorf("%s is damaged: %w", filepath.Base(path), err)
	}
	return nil
}

// verifyVotes verifies the vote file with all its keys and values.
func verifyVotes(path string) error {
	return verifyBolt(path, storeBuckets, func(key, value []byte) error {
		_, err := openValue(key, value)
		return err
	})
}

// verifyJournalFile verifies the bbolt file of a journal. Only a new journal may lack it.
func verifyJournalFile(dir, store string, watermark uint64) error {
	name, buckets := metadb.FileName, metaBuckets
	if store == StoreBolt {
		name, buckets = journalBolt, storeBuckets
	}
	if err := verifyBolt(filepath.Join(dir, name), buckets, nil); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	segments, err := segment.NewFiler(dir, walfs.New()).List()
	if len(segments) > 0 || watermark > 0 {
		return fmt.Errorf("the journal is damaged: %s is missing", name)
	}
	return err
}

// verifySegments compares raft-wal's list of segments with the files, because raft-wal deletes those
// that are not listed. A crash can leave two kinds of them: reclaimed ones, and an empty new one.
func verifySegments(dir string, files types.VFS, state types.PersistentState) error {
	if err := verifySegmentList(state); err != nil {
		return fmt.Errorf("%s is damaged: %w", metadb.FileName, err)
	}
	found, err := segment.NewFiler(dir, files).List()
	if err != nil {
		return err
	}
	listed := state.Segments
	for id, base := range found {
		reclaimed := len(listed) > 0 && id < listed[0].ID && base < listed[0].BaseIndex
		same := func(s types.SegmentInfo) bool { return s.ID == id && s.BaseIndex == base }
		if reclaimed || slices.ContainsFunc(listed, same) {
			continue
		}
		name := segment.FileName(types.SegmentInfo{ID: id, BaseIndex: base})
		f, err := files.OpenReader(dir, name)
		if err != nil {
			return err
		}
		used, _, err := usedBytes(f, 0)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		if used > 0 {
			return fmt.Errorf("%s is damaged: it does not list segment %s, which has records", metadb.FileName, name)
		}
	}
	return nil
}

// verifySegmentList checks that each segment continues the one before it, and that only the last one
// is open. That holds because the journal deletes records only from its start.
func verifySegmentList(state types.PersistentState) error {
	var nextID, nextRecord uint64
	for i, s := range state.Segments {
		name, open := segment.FileName(s), i == len(state.Segments)-1
		switch {
		case s.BaseIndex == 0 || s.MinIndex < s.BaseIndex:
			return fmt.Errorf("segment %s cannot start at record %d", name, s.MinIndex)
		case i > 0 && (s.ID != nextID || s.BaseIndex != nextRecord || s.MinIndex != nextRecord):
			return fmt.Errorf("got segment %s from record %d, want ID %x from record %d", name, s.MinIndex, nextID, nextRecord)
		case s.SealTime.IsZero() != open || (s.MaxIndex == 0) != open || (s.IndexStart == 0) != open:
			return fmt.Errorf("segment %s is number %d of %d, want exactly the last one open", name, i+1, len(state.Segments))
		}
		nextID, nextRecord = s.ID+1, s.MaxIndex+1
	}
	if state.NextSegmentID != nextID {
		return fmt.Errorf("got %d as the next segment's ID, want %d", state.NextSegmentID, nextID)
	}
	return nil
}

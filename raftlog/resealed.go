package raftlog

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft-wal/types"
)

// resealedFiles hides a wrong checksum in the last commit from raft-wal, which would discard that
// commit as a torn write although it is known to have been durable. The record's own checksums
// then locate the damage. The file stays as it is, in case Open refuses it.
type resealedFiles struct {
	types.VFS
	name   string    // the name of the last segment
	commit walCommit // its last commit, with the checksum that raft-wal expects
}

func (r resealedFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := r.VFS.OpenWriter(dir, name)
	if err != nil || name != r.name {
		return f, err
	}
	return resealedFile{f, r.commit}, nil
}

type resealedFile struct {
	types.WritableFile
	commit walCommit
}

func (f resealedFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.WritableFile.ReadAt(p, at)
	if end := f.commit.end() - at; end >= crc32.Size && end <= int64(n) {
		binary.LittleEndian.PutUint32(p[end-crc32.Size:], f.commit.sum)
	}
	return n, err
}

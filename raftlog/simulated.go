package raftlog

import (
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"github.com/manykv/manykv/internal/testhook/simhost"
)

// This file puts the journal, the kept log and the votes on Config.Simulated.

// simulatedJournal delays each record by a sync. It does so for both kinds of journal.
type simulatedJournal struct {
	journal
	disk simhost.Disk
}

func (j simulatedJournal) StoreLog(record *raft.Log) error {
	j.disk.BeforeSync()
	return j.journal.StoreLog(record)
}

// simulatedVotes delays each transaction by bbolt's two syncs. A process that ends meanwhile loses it.
type simulatedVotes struct {
	stable
	disk simhost.Disk
}

func (v simulatedVotes) Set(values []stableValue) error {
	v.disk.BeforeSync()
	v.disk.BeforeSync()
	return v.stable.Set(values)
}

// simulatedFiles lets the disk fail reads of segments, refuse the space for them, and track their syncs.
type simulatedFiles struct {
	types.VFS
	disk simhost.Disk
}

func (s simulatedFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if err := s.disk.BeforeGrow(int64(size)); err != nil {
		if empty, err := s.VFS.Create(dir, name, 0); err == nil { // a failed allocation leaves the file behind
			_ = empty.Close() // nothing was written
		}
		return nil, err
	}
	f, err := s.VFS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	return simulatedWriter{f, s.reader(f, dir, name)}, nil
}

func (s simulatedFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := s.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return simulatedWriter{f, s.reader(f, dir, name)}, nil
}

func (s simulatedFiles) OpenReader(dir, name string) (types.ReadableFile, error) {
	f, err := s.VFS.OpenReader(dir, name)
	if err != nil {
		return nil, err
	}
	return s.reader(f, dir, name), nil
}

func (s simulatedFiles) reader(f types.ReadableFile, dir, name string) simulatedReader {
	return simulatedReader{f, filepath.Join(dir, name), s.disk}
}

type simulatedReader struct {
	types.ReadableFile
	path string
	disk simhost.Disk
}

func (f simulatedReader) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.disk.BeforeRead(f.path, offset, len(b)); err != nil {
		return 0, err
	}
	return f.ReadableFile.ReadAt(b, offset)
}

type simulatedWriter struct {
	types.WritableFile
	reader simulatedReader
}

func (f simulatedWriter) WriteAt(b []byte, offset int64) (int, error) {
	end := offset + int64(len(b))
	if info, err := os.Stat(f.reader.path); err == nil && end > info.Size() { // a fault may have deleted the file
		if err := f.reader.disk.BeforeGrow(end - info.Size()); err != nil {
			return 0, err
		}
	}
	f.reader.disk.BeforeWrite(f.reader.path, offset, len(b))
	return f.WritableFile.WriteAt(b, offset)
}

func (f simulatedWriter) Sync() error {
	return f.reader.disk.SyncFile(f.reader.path, f.WritableFile.Sync)
}

func (f simulatedWriter) ReadAt(b []byte, offset int64) (int, error) {
	return f.reader.ReadAt(b, offset)
}

// simulatedKeptFile lets the disk track the syncs of a kept file.
type simulatedKeptFile struct {
	*os.File
	disk simhost.Disk
}

func (f simulatedKeptFile) WriteAt(b []byte, offset int64) (int, error) {
	f.disk.BeforeWrite(f.Name(), offset, len(b))
	return f.File.WriteAt(b, offset)
}

func (f simulatedKeptFile) Sync() error { return f.disk.SyncFile(f.Name(), f.File.Sync) }

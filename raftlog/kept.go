package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
)

// keptDir is the directory of the kept log, beside the journal.
const keptDir = "kept"

// indexedFiles is how many files of a shard have their offsets and their last read in memory: one for each of four followers.
const indexedFiles = 4

// Kept is the kept log of a node: committed entries that have left the journal, but that other
// replicas still need. Log.Keep writes them once, to files of their shard, which never change.
//
// It is only a cache. Any file may be deleted at any time, and a damaged one is: the replica that
// needed it then gets a snapshot. So no error here stops the node, and a start only lists the files.
type Kept struct {
	dir   string
	bytes atomic.Int64 // the size of all files, including unfinished ones

	mu     sync.Mutex // guards shards, and their fields
	shards map[uint32]*keptShard
}

// keptShard has the files of one shard. It is removed with the last of them.
type keptShard struct {
	files   []*keptFile // they have consecutive entries
	indexed []*keptFile // the files that were read last, oldest first
	// trusted means that the files belong to the history of the shard's log. Those that a start has
	// found may be left over from another cluster.
	trusted bool
}

// OpenKept lists the kept log in a data directory. It needs no free space, and must precede Open so
// that a full disk can release the files.
func OpenKept(dataDir string) (*Kept, error) {
	k := &Kept{dir: filepath.Join(dataDir, keptDir), shards: make(map[uint32]*keptShard)}
	entries, err := os.ReadDir(k.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("raftlog: %w", err)
	}
	var files []*keptFile
	for _, entry := range entries {
		f, complete := parseKeptName(entry.Name())
		info, err := entry.Info()
		if !complete || err != nil {
			_ = os.Remove(filepath.Join(k.dir, entry.Name())) // the next start tries again
			continue
		}
		f.bytes = info.Size()
		files = append(files, f)
	}
	slices.SortFunc(files, func(a, b *keptFile) int { return cmp.Compare(a.first, b.first) })
	for _, f := range files {
		k.bytes.Add(f.bytes)
		k.add(f, false)
	}
	return k, nil
}

// Bytes returns the size of the kept log.
func (k *Kept) Bytes() int64 { return k.bytes.Load() }

// Release deletes at least so many bytes, or everything, and returns how many it has deleted. It
// empties one shard after the other, because each shard that lacks its first file costs a snapshot.
func (k *Kept) Release(bytes int64) (released int64) {
	for _, shard := range k.shardNumbers() {
		k.removeWhile(shard, func(files []*keptFile) bool {
			if released >= bytes {
				return false
			}
			released += files[0].bytes
			return true
		})
	}
	return released
}

func (k *Kept) shardNumbers() []uint32 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.shards))
}

// add appends a file to those of its shard. If it does not continue them, it replaces them.
func (k *Kept) add(f *keptFile, trusted bool) {
	k.removeWhile(f.shard, func(files []*keptFile) bool { return files[len(files)-1].last+1 != f.first })
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.shards[f.shard] == nil {
		k.shards[f.shard] = &keptShard{trusted: trusted}
	}
	k.shards[f.shard].files = append(k.shards[f.shard].files, f)
}

// removeWhile deletes the first file of a shard for as long as unwanted, which gets the remaining files, says so.
func (k *Kept) removeWhile(shard uint32, unwanted func(files []*keptFile) bool) {
	for f := k.takeFirst(shard, unwanted); f != nil; f = k.takeFirst(shard, unwanted) {
		_ = os.Remove(filepath.Join(k.dir, f.name())) // the next start tries again
		k.bytes.Add(-f.bytes)
	}
}

func (k *Kept) takeFirst(shard uint32, unwanted func(files []*keptFile) bool) *keptFile {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.shards[shard]
	if s == nil || !unwanted(s.files) {
		return nil
	}
	f := s.files[0]
	s.files = s.files[1:]
	if len(s.files) == 0 {
		delete(k.shards, shard)
	}
	return f
}

func (k *Kept) removeAll(shard uint32) {
	k.removeWhile(shard, func([]*keptFile) bool { return true })
}

// keptSpan summarises the files of a shard. It is zero if there are none.
type keptSpan struct {
	last    uint64
	trusted bool
}

func (k *Kept) span(shard uint32) keptSpan {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.shards[shard]
	if s == nil {
		return keptSpan{}
	}
	return keptSpan{last: s.files[len(s.files)-1].last, trusted: s.trusted}
}

func (k *Kept) trust(shard uint32) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.shards[shard]; s != nil {
		s.trusted = true
	}
}

// limit deletes the oldest files of a shard as long as the others have at least so many bytes.
func (k *Kept) limit(shard uint32, bytes int64) {
	excess := k.bytesOf(shard) - bytes
	k.removeWhile(shard, func(files []*keptFile) bool {
		excess -= files[0].bytes
		return excess >= 0
	})
}

func (k *Kept) bytesOf(shard uint32) (bytes int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.shards[shard]; s != nil {
		for _, f := range s.files {
			bytes += f.bytes
		}
	}
	return bytes
}

// errNotKept means that no file has an entry.
var errNotKept = errors.New("the entry is not kept")

// read returns the frame of an entry. If that fails, the file is deleted, and so are those before it.
func (k *Kept) read(shard uint32, index uint64) (frame, error) {
	f := k.fileWith(shard, index)
	if f == nil {
		return frame{}, errNotKept
	}
	entry, err := f.read(k.dir, index)
	if err != nil {
		k.removeWhile(shard, func(files []*keptFile) bool { return files[0].first <= f.first })
		return frame{}, fmt.Errorf("%s: %w", f.name(), err)
	}
	return entry, nil
}

// fileWith returns the file with an entry, or nil. The caller is about to read it.
func (k *Kept) fileWith(shard uint32, index uint64) *keptFile {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.shards[shard]
	if s == nil {
		return nil
	}
	i, _ := slices.BinarySearchFunc(s.files, index, func(f *keptFile, index uint64) int { return cmp.Compare(f.last, index) })
	if i == len(s.files) || index < s.files[i].first {
		return nil
	}
	f := s.files[i]
	s.indexed = append(slices.DeleteFunc(s.indexed, func(other *keptFile) bool { return other == f }), f)
	if len(s.indexed) > indexedFiles {
		s.indexed[0].offsets.Store(nil)
		s.indexed[0].recent.Store(nil)
		s.indexed = slices.Delete(s.indexed, 0, 1)
	}
	return f
}

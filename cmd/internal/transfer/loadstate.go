package transfer

// An import that replaces a bucket fills a load (package loads). Resuming it has stricter rules, because the
// load must end up with the pairs of exactly one source. A killed import has written more than its saved progress, so
// the state file also records what is about to be sent, and none of that may change.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"

	"github.com/manykv/manykv/internal/host/filelock"
	"github.com/manykv/manykv/internal/records"
)

// sentPrefix identifies the first pairs or files of a source, which may have reached a load.
type sentPrefix struct {
	Count int64  `json:"count"`
	Hash  string `json:"hash"`
}

// Lock keeps other imports from continuing the same load until unlock is called, or the process ends. It locks a
// second file, because each save replaces the state file. It has no effect on file systems without locks.
func (f StateFile) Lock() (unlock func(), err error) {
	if f.Name == "" {
		return func() {}, nil
	}
	lock, err := os.OpenFile(f.Name+".lock", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if !tryLock(lock) {
		return nil, errors.Join(fmt.Errorf("state file %s is in use by another import", f.Name), lock.Close())
	}
	return func() { // a leftover lock file is harmless
		_ = os.Remove(lock.Name())
		_ = lock.Close()
	}, nil
}

// tryLock locks an open file. It fails if another command holds the lock, or has removed or renamed the file meanwhile.
func tryLock(file *os.File) bool {
	if errors.Is(filelock.Exclusive(file), filelock.ErrLocked) {
		return false
	}
	opened, openedErr := file.Stat()
	named, namedErr := os.Stat(file.Name())
	return openedErr == nil && namedErr == nil && os.SameFile(opened, named)
}

// SavedLoad returns f with the Bucket and BucketID of the load that an earlier import has begun. These are empty if
// the file does not exist.
func (f StateFile) SavedLoad() (StateFile, error) {
	var found importState
	var err error
	if f.Name != "" {
		found, err = f.read()
	}
	f.Bucket, f.BucketID = found.Bucket, found.BucketID
	return f, ignoreMissing(err)
}

// Exists reports whether an import has saved its state.
func (f StateFile) Exists() bool {
	_, err := os.Stat(f.Name)
	return f.Name != "" && !errors.Is(err, fs.ErrNotExist)
}

// Remove removes the state file, if there is one.
func (f StateFile) Remove() error {
	if f.Name == "" {
		return nil
	}
	return ignoreMissing(os.Remove(f.Name))
}

// announce records that a prefix of the source is about to be sent. It may run concurrently with save.
func (m *bookmark) announce(sent sentPrefix) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.isLoad || sent.Count <= m.saved.Sent.Count {
		return nil
	}
	m.saved.Sent = sent
	return m.write()
}

func (m *bookmark) sourceChanged(name string) error {
	return changed{fmt.Errorf("%s has changed in the part that was already loaded: remove the state file %s to start over", name, m.file)}
}

// checkSent yields the pairs of a file, or an error if those that an earlier import has announced have changed. It holds
// back the pairs that were in flight until it knows that, so it needs as much memory as the Sender did.
func (m *bookmark) checkSent(name string, pairs iter.Seq2[records.Record, error]) iter.Seq2[records.Record, error] {
	sent, done := m.state.Sent, m.state.Keys
	if !m.isLoad {
		return pairs
	}
	return func(yield func(records.Record, error) bool) {
		var held []records.Record
		n, seen := int64(0), newPairsHash()
		for record, err := range pairs {
			n++
			if n <= sent.Count {
				seen.add(&record)
			}
			if err == nil && (n == sent.Count && seen.sum() != sent.Hash || n > sent.Count && m.published) {
				err = m.sourceChanged(name)
			}
			if err != nil {
				yield(record, err)
				return
			}
			held = append(held, record)
			if done < n && n < sent.Count {
				continue
			}
			for _, record := range held {
				if !yield(record, nil) {
					return
				}
			}
			held = held[:0]
		}
		if n < sent.Count {
			yield(records.Record{}, m.sourceChanged(name))
		}
	}
}

// announceTree records the names, sizes and times of all files in a tree, or compares them with those of an earlier import.
func (m *bookmark) announceTree(ctx context.Context, t *tree) error {
	if !m.isLoad {
		return nil
	}
	files, seen := int64(0), newPairsHash()
	for f, err := range t.again().walk(ctx) {
		if err != nil {
			return err
		}
		files++
		fmt.Fprintf(seen, "%q %d %d\n", f.key, f.size, f.modified.UnixNano())
	}
	if sent := m.state.Sent; sent.Count > 0 && sent.Hash != seen.sum() || m.published && sent.Count != files {
		return m.sourceChanged(t.dir)
	}
	return m.announce(sentPrefix{files, seen.sum()})
}

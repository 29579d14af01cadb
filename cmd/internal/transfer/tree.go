package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/kv"
)

// file is a regular file of a tree. Its key is its path below the tree's directory, with '/'.
type file struct {
	key      string
	path     string // path to open, with links resolved
	size     int64  // size when it was found, which may have changed since
	modified time.Time
}

func fileSize(f file) int64 { return int64(len(f.key)) + f.size }

// tree is a directory to import or verify, and the progress made.
type tree struct {
	dir    string // without links
	root   *os.Root
	follow bool // follow all links, not only those to files below dir
	limits kv.Limits
	after  []string // path of the last file to omit, together with all before it; nil omits none
	done   *counter

	mu      sync.Mutex
	skipped Remarks // files that are unreadable or exceed the limits; guarded by mu
	leftOut Remarks // not regular files; guarded by mu
}

// openTree opens dir, which may be a symbolic link itself.
func (c Config) openTree(dir string) (*tree, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return &tree{dir: dir, root: root, follow: c.Follow, limits: c.Limits.WithDefaults(), done: newCounter()}, nil
}

// again returns the same tree without progress.
func (t *tree) again() *tree {
	return &tree{dir: t.dir, root: t.root, follow: t.follow, limits: t.limits, after: t.after}
}

func (t *tree) close() { _ = t.root.Close() } // it was only read

func (t *tree) skip(file string, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.skipped.add(strings.ToValidUTF8(file, "\uFFFD"), why.Error())
}

func (t *tree) leave(r Remark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.File = strings.ToValidUTF8(r.File, "\uFFFD")
	t.leftOut.addRemark(r)
}

// usable yields the files within the limits and records the others as skipped.
func (t *tree) usable(files iter.Seq2[file, error]) iter.Seq2[file, error] {
	return func(yield func(file, error) bool) {
		for f, err := range files {
			if err == nil {
				if why := checkPair(t.limits, f.key, f.size); why != nil {
					t.skip(f.key, why)
					continue
				}
			}
			if !yield(f, err) {
				return
			}
		}
	}
}

// batches yields the usable files in batches.
func (t *tree) batches(ctx context.Context) iter.Seq2[[]file, error] {
	return batches(t.usable(t.walk(ctx)), fileSize)
}

// read returns a file's content; ok is false if the file was skipped.
func (t *tree) read(f file) (content []byte, ok bool) {
	content, err := t.readAll(f)
	if err != nil {
		t.skip(f.key, err)
		return nil, false
	}
	return content, true
}

func (t *tree) readAll(f file) (content []byte, err error) {
	r, err := t.open(f.path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	b := bytes.NewBuffer(make([]byte, 0, f.size+bytes.MinRead))
	// One byte above the limit detects a file that has grown since it was listed.
	if _, err := b.ReadFrom(io.LimitReader(r, int64(t.limits.ValueBytes)+1)); err != nil {
		return nil, err
	}
	return b.Bytes(), checkPair(t.limits, f.key, int64(b.Len()))
}

// pairs reads the files of a batch. It never yields an error.
func (t *tree) pairs(batch []file) iter.Seq2[kv.Pair, error] {
	return func(yield func(kv.Pair, error) bool) {
		for _, f := range batch {
			content, ok := t.read(f)
			if ok && !yield(kv.Pair{Key: f.key, Value: content}, nil) {
				return
			}
		}
	}
}

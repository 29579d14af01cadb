package transfer

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// mountLink is the link that Kubernetes replaces to update the files of a ConfigMap, a Secret or a
// similar volume. The files are in a directory whose name also begins with "..", and next to that
// directory is a link for each file.
const mountLink = "..data"

// walk yields the files in lexical order. It records unreadable ones as skipped, and everything
// that is not a regular file as omitted.
func (t *tree) walk(ctx context.Context) iter.Seq2[file, error] {
	return func(yield func(file, error) bool) {
		w := &walk{t: t, ctx: ctx, yield: yield}
		info, err := t.root.Stat(".")
		if err != nil {
			yield(file{}, err)
			return
		}
		w.dir("", ".", []fs.FileInfo{info})
	}
}

type walk struct {
	t     *tree
	ctx   context.Context
	yield func(file, error) bool
}

// dir walks the directory at path. The keys of its files begin with prefix; above has the directory
// and its parents. dir returns false to end the walk.
func (w *walk) dir(prefix, path string, above []fs.FileInfo) bool {
	entries, err := w.t.list(path)
	if err != nil {
		w.t.skip(filepath.Join(prefix, "."), err) // entries has those that could be listed
	}
	mount := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == mountLink && e.Type() == fs.ModeSymlink })
	for _, entry := range entries {
		if w.ctx.Err() != nil {
			w.yield(file{}, context.Cause(w.ctx))
			return false
		}
		key := prefix + entry.Name()
		if mount && strings.HasPrefix(entry.Name(), "..") || w.t.past(key) {
			continue
		}
		at := filepath.Join(path, entry.Name())
		info, err := entry.Info()
		if err == nil && info.Mode().Type() == fs.ModeSymlink {
			at, info, err = w.t.target(at, mount)
		}
		var why notFollowed
		switch {
		case errors.As(err, &why):
			w.t.leave(Remark{File: key, Why: why.text, followable: why.followable})
		case err != nil:
			w.t.skip(key, err)
		case info.IsDir() && slices.ContainsFunc(above, func(up fs.FileInfo) bool { return os.SameFile(up, info) }):
			w.t.leave(Remark{File: key, Why: "a link to a parent directory"})
		case info.IsDir():
			if !w.dir(key+"/", at, append(slices.Clip(above), info)) {
				return false
			}
		case !info.Mode().IsRegular():
			w.t.leave(Remark{File: key, Why: "a device, pipe or socket"})
		case !w.yield(file{key, at, info.Size(), info.ModTime()}, nil):
			return false
		}
	}
	return true
}

// notFollowed says why a link is omitted.
type notFollowed struct {
	text       string
	followable bool // see Remark
}

func (n notFollowed) Error() string { return n.text }

// target returns what a link points to, or notFollowed. In a Kubernetes mount, it also follows
// links to directories, because their files have no other names.
func (t *tree) target(link string, mount bool) (path string, info fs.FileInfo, err error) {
	path, err = t.resolve(link)
	if err != nil {
		return "", nil, notFollowed{text: "a broken link: " + err.Error()}
	}
	if filepath.IsAbs(path) && !t.follow {
		return "", nil, notFollowed{text: "a link to outside the directory: " + path, followable: true}
	}
	if info, err = t.stat(path); err != nil {
		return "", nil, err
	}
	if info.IsDir() && !t.follow && !mount {
		return "", nil, notFollowed{text: "a link to the directory " + path, followable: true}
	}
	return path, info, nil
}

// resolve follows all links of a path. The result is relative if it is below the tree's
// directory, otherwise absolute.
func (t *tree) resolve(path string) (string, error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(t.dir, path)
	}
	at, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	if below, err := filepath.Rel(t.dir, at); err == nil && filepath.IsLocal(below) {
		return below, nil
	}
	return at, nil
}

func (t *tree) open(path string) (*os.File, error) {
	if filepath.IsAbs(path) {
		return os.Open(path)
	}
	return t.root.Open(path)
}

func (t *tree) stat(path string) (fs.FileInfo, error) {
	if filepath.IsAbs(path) {
		return os.Stat(path)
	}
	return t.root.Stat(path)
}

// list returns the entries of a directory, sorted by name. If it fails, it also returns those that
// could be read.
func (t *tree) list(path string) ([]fs.DirEntry, error) {
	dir, err := t.open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }() // it was only read
	entries, err := dir.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

// past reports whether a path, and everything below it, was imported earlier.
func (t *tree) past(path string) bool {
	if t.after == nil {
		return false
	}
	parts := strings.Split(path, "/")
	holds := len(parts) < len(t.after) && slices.Equal(parts, t.after[:len(parts)])
	return !holds && slices.Compare(parts, t.after) <= 0
}

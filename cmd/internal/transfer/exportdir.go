package transfer

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/manykv/manykv/kv"
)

// unfinished is the temporary name of the file being written.
const unfinished = ".manykv-export.part"

// ExportedFiles are the statistics of an export to a directory. What it skips are keys.
type ExportedFiles struct{ FileFigures }

// ExportDir writes every value to a file below a directory, which it creates if necessary. The key
// is the path. It skips hashes, pairs that expire (see Output.NoExpiry), keys that are not valid file
// paths, and keys whose file exists with different content. It never writes outside the directory.
// To resume an interrupted export, run it again. Files are not synced to disk.
func (c Config) ExportDir(ctx context.Context, from source, dir string) (*ExportedFiles, error) {
	if err := os.MkdirAll(dir, privateDir); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // the files are closed
	out := &restored{root: root, done: newCounter(), noExpiry: c.Output.NoExpiry}
	if err := out.clean(); err != nil { // remains of a killed export
		return nil, err
	}
	e := &export{Config: c.WithDefaults(), from: from}
	if _, err := e.run(ctx, out.write, nothing); err != nil {
		return nil, Stopped{err}
	}
	return &ExportedFiles{FileFigures{Files: out.done.keys.Load(), throughput: out.done.throughput(), Skipped: out.skipped}}, nil
}

// restored is the directory being written.
type restored struct {
	root     *os.Root
	done     *counter
	skipped  Remarks
	noExpiry bool   // see Output
	made     string // the last directory created, to avoid creating it again
}

// write writes a pair or records why it cannot. It returns an error only if that would affect every
// other pair, too.
func (r *restored) write(key string, item *kv.Item) error {
	err := checkPath(key)
	if item.Type == kv.TypeHash {
		err = errors.New("a hash, which a directory cannot store; an export to a file of pairs can")
	}
	if err == nil && item.TTL != 0 && !r.noExpiry {
		err = errors.New("it expires, which a directory cannot store; export to a file of pairs, or accept the loss with --no-expiry")
	}
	if err == nil {
		err = r.writeFile(key, item.Value)
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO) {
		return err
	}
	if err != nil {
		r.skipped.addRemark(Remark{Key: key, Why: err.Error()})
		return nil
	}
	r.done.add(1, int64(len(item.Value)))
	return nil
}

// checkPath returns an error if a key cannot be a file path below a directory.
func checkPath(key string) error {
	switch {
	case key == "":
		return errors.New("the empty key names no file")
	case strings.HasPrefix(key, "/"):
		return errors.New("an absolute path")
	case strings.HasSuffix(key, "/"):
		return errors.New("the name of a directory")
	case !fs.ValidPath(key) || key == ".":
		return errors.New("a path with '.', '..' or an empty part between two '/'")
	case strings.ContainsRune(key, 0):
		return errors.New("a path with a NUL byte")
	case key == unfinished:
		return errors.New("the temporary name of files that are being written")
	}
	if _, err := filepath.Localize(key); err != nil { // such as a\b on Windows
		return errors.New("a path that this system cannot have")
	}
	return nil
}

func (r *restored) writeFile(name string, content []byte) error {
	switch there, err := r.root.Lstat(name); {
	case err == nil && there.IsDir():
		return errors.New("a directory of that name exists, for other keys")
	case err == nil:
		return r.sameAs(name, there, content)
	case errors.Is(err, fs.ErrNotExist): // on Windows, it may also be ENOTDIR
	case errors.Is(err, syscall.ENOTDIR):
		return errors.New("a parent directory's name is taken by the file of another key")
	default:
		return err
	}
	if dir := path.Dir(name); dir != r.made {
		if err := r.root.MkdirAll(dir, privateDir); err != nil {
			return err
		}
		r.made = dir
	}
	f, err := r.root.OpenFile(unfinished, os.O_WRONLY|os.O_CREATE|os.O_EXCL, privateFile)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Close()); err == nil {
		err = r.root.Rename(unfinished, name)
	}
	if err != nil {
		return errors.Join(err, r.clean())
	}
	return nil
}

// sameAs returns an error unless an existing file has the content to be written.
func (r *restored) sameAs(name string, there fs.FileInfo, content []byte) error {
	if there.Mode().IsRegular() && there.Size() == int64(len(content)) {
		old, err := r.root.ReadFile(name)
		if err != nil || bytes.Equal(old, content) {
			return err
		}
	}
	return errors.New("exists with different content: not overwritten")
}

// clean removes the temporary file.
func (r *restored) clean() error { return ignoreMissing(r.root.Remove(unfinished)) }

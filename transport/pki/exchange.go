package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/internal/host/filelock"
)

// exchange replaces a pair atomically. A pair is two files, and no file system can replace two at
// once. So for a moment both are symbolic links that lead through a third link, and only that one
// is replaced:
//
//	n1.crt → .n1.renewal/now/crt        .n1.renewal/now → old, and then → new
//	n1.key → .n1.renewal/now/key
//
// Then the new files replace the links. At every step, and after a crash at any step, the two files
// are complete and belong together. Only a reader that opens one file just before the switch and
// the other just after it gets two that don't match, and one that is following a link while it is removed
// finds no file. Both must read again.
type exchange struct {
	dir, name string
	cert, key []byte // the new ones
}

const (
	certSuffix = ".crt"
	keySuffix  = ".key"
)

var suffixes = []string{keySuffix, certSuffix}

func (x *exchange) file(suffix string) string { return filepath.Join(x.dir, x.name+suffix) }

// below returns a path in the directory that exists during the exchange.
func (x *exchange) below(path ...string) string {
	return filepath.Join(append([]string{x.dir, "." + x.name + ".renewal"}, path...)...)
}

// link returns the target of a file of the pair during the exchange.
func (x *exchange) link(suffix string) string {
	return filepath.Join("."+x.name+".renewal", "now", suffix[1:])
}

func (x *exchange) run() error {
	if runtime.GOOS == "windows" { // few users may create links there
		return fmt.Errorf("pki: %s cannot be replaced together with its key on Windows: write the new pair to another directory", x.file(certSuffix))
	}
	unlock, err := lockDir(x.dir)
	if err != nil {
		return err
	}
	defer unlock()
	for _, step := range x.steps() {
		if err := step(); err != nil {
			return fmt.Errorf("pki: renew %s: %w", x.file(certSuffix), err)
		}
	}
	return nil
}

// steps returns the steps of the exchange. It may be interrupted after any of them: the next
// exchange of the pair begins with cleanUp.
func (x *exchange) steps() []func() error {
	return []func() error{
		x.cleanUp,
		x.prepare,
		func() error { return x.point(x.file(keySuffix), x.link(keySuffix)) },
		func() error { return x.point(x.file(certSuffix), x.link(certSuffix)) },
		func() error { return x.point(x.below("now"), "new") },
		x.cleanUp,
	}
}

// prepare writes copies of both pairs, the old and the new one.
func (x *exchange) prepare() error {
	for _, dir := range []string{x.below(), x.below("old"), x.below("new")} {
		if err := os.Mkdir(dir, dirMode); err != nil {
			return err
		}
		// Users who can read the files must also be able to read the copies.
		if err := os.Chmod(dir, 0o711); err != nil {
			return err
		}
	}
	for suffix, content := range map[string][]byte{certSuffix: x.cert, keySuffix: x.key} {
		old, err := os.ReadFile(x.file(suffix))
		if err == nil {
			err = x.writeLike(suffix, x.below("old", suffix[1:]), old)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the key may only be on another host
			return err
		}
		if err := x.writeLike(suffix, x.below("new", suffix[1:]), content); err != nil {
			return err
		}
	}
	if err := os.Symlink("old", x.below("now")); err != nil {
		return err
	}
	return errors.Join(durable.Sync(x.below("old")), durable.Sync(x.below("new")), durable.Sync(x.below()), durable.Sync(x.dir))
}

// writeLike writes a file with the owner and mode of the pair's current file: root may renew the
// pair of a node that runs as another user.
func (x *exchange) writeLike(suffix, file string, content []byte) error {
	mode := os.FileMode(keyMode)
	if suffix == certSuffix {
		mode = certMode
	}
	if err := writeNew(file, content, keyMode); err != nil {
		return err
	}
	info, err := os.Stat(x.file(suffix))
	if errors.Is(err, fs.ErrNotExist) {
		return os.Chmod(file, mode)
	}
	if err != nil {
		return err
	}
	if err := chownLike(file, info); err != nil {
		return err
	}
	return os.Chmod(file, info.Mode().Perm())
}

// point replaces a file with a link to target, atomically and durably.
func (x *exchange) point(file, target string) error {
	if err := os.Symlink(target, x.below("link")); err != nil {
		return err
	}
	if err := os.Rename(x.below("link"), file); err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(file))
}

// cleanUp replaces the links with files and removes everything else, whether the exchange was
// completed or not.
func (x *exchange) cleanUp() error {
	if _, err := os.Lstat(x.below()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, suffix := range suffixes {
		if to, err := os.Readlink(x.file(suffix)); err != nil || to != x.link(suffix) {
			continue // a regular file, or none
		}
		if err := x.unlink(suffix); err != nil {
			return err
		}
	}
	if err := durable.Sync(x.dir); err != nil {
		return err
	}
	return os.RemoveAll(x.below())
}

// unlink replaces a link with the file to which it points. The file also stays at its old path,
// because a reader may be about to open it.
func (x *exchange) unlink(suffix string) error {
	next := x.below("file")
	if err := os.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) { // left by a crash
		return err
	}
	err := os.Link(x.below("now", suffix[1:]), next)
	if errors.Is(err, fs.ErrNotExist) { // there was no old key
		return os.Remove(x.file(suffix))
	}
	if err != nil {
		return err
	}
	return os.Rename(next, x.file(suffix))
}

// lockDir prevents two programs from renewing certificates in one directory at the same time.
func lockDir(dir string) (unlock func(), err error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	if err := filelock.Exclusive(d); err != nil {
		if errors.Is(err, filelock.ErrLocked) {
			err = errors.New("another program is renewing certificates there")
		}
		return nil, errors.Join(fmt.Errorf("pki: lock %s: %w", dir, err), d.Close())
	}
	return func() { _ = d.Close() }, nil // the descriptor was only used for the lock
}

package hostfs

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/tetratelabs/wazero/experimental/sys"
	wazerosys "github.com/tetratelabs/wazero/sys"
)

// Config has the options of an FS.
type Config struct {
	Writable bool
	// Running returns the context of the guest's current call, which ends reads and writes. By default, nothing
	// interrupts them.
	Running func() context.Context
	// LimitReached is called when a limit makes a call fail, since the guest sees only an I/O error. It may be nil.
	LimitReached func(limit string)
}

// FS is a directory of the host.
type FS struct {
	sys.UnimplementedFS // provides Chmod, because WASI has no permissions

	cfg  Config
	root *os.Root
	open int // number of open files
}

// maxOpen limits the open files of a directory, so that a guest that never closes files does not exhaust the process's
// descriptors.
const maxOpen = 1000

// Open opens a directory.
func Open(dir string, cfg Config) (*FS, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return &FS{cfg: cfg, root: root}, nil
}

// Close closes the directory. Open files stay open.
func (f *FS) Close() error { return f.root.Close() }

// Writable reports whether the guest may make changes.
func (f *FS) Writable() bool { return f.cfg.Writable }

// local returns a path in the form that os.Root expects. wazero joins the paths of directories with a slash, even
// after the empty path of the root.
func local(name string) string {
	name = strings.TrimLeft(name, "/")
	if name == "" {
		return "."
	}
	return name
}

// OpenFile implements sys.FS. Files created by a guest get the permissions perm, minus the process's umask.
func (f *FS) OpenFile(name string, flag sys.Oflag, perm fs.FileMode) (sys.File, sys.Errno) {
	if flag&(sys.O_WRONLY|sys.O_RDWR|sys.O_CREAT|sys.O_TRUNC) != 0 && !f.cfg.Writable {
		return nil, sys.EROFS
	}
	if f.open == maxOpen {
		if f.cfg.LimitReached != nil {
			f.cfg.LimitReached(fmt.Sprintf("%d open files of an instance in one directory", maxOpen))
		}
		return nil, sys.EIO
	}
	name = local(name)
	if newOnly := sys.O_CREAT | sys.O_EXCL; flag&newOnly != newOnly {
		// Check the file first, because opening a FIFO or a device has side effects.
		look := f.root.Stat
		if flag&sys.O_NOFOLLOW != 0 {
			look = f.root.Lstat
		}
		if info, err := look(name); err == nil {
			if errno := openable(info, flag); errno != 0 {
				return nil, errno
			}
		}
	}
	file, err := f.root.OpenFile(name, osFlags(flag), perm)
	if err != nil {
		return nil, errnoOf(err)
	}
	info, err := file.Stat()
	errno := errnoOf(err)
	if errno == 0 {
		errno = openable(info, flag)
	}
	if errno != 0 {
		_ = file.Close()
		return nil, errno
	}
	f.open++
	return &File{fs: f, file: file, opened: wazerosys.NewStat_t(info), append: flag&sys.O_APPEND != 0}, 0
}

// openable returns an error if a guest may not open a file.
func openable(info fs.FileInfo, flag sys.Oflag) sys.Errno {
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		return sys.ELOOP
	case info.IsDir():
		return 0
	case flag&sys.O_DIRECTORY != 0:
		return sys.ENOTDIR
	case !info.Mode().IsRegular():
		return sys.ENOTSUP
	}
	return 0
}

// osFlags returns the flags for package os. Opening must not block, even if the file has just been replaced with a
// FIFO. Append mode is set at each write.
func osFlags(flag sys.Oflag) int {
	flags := syscall.O_NONBLOCK
	for _, f := range []struct {
		guest sys.Oflag
		host  int
	}{
		{sys.O_WRONLY, os.O_WRONLY}, {sys.O_RDWR, os.O_RDWR}, {sys.O_CREAT, os.O_CREATE}, {sys.O_EXCL, os.O_EXCL},
		{sys.O_TRUNC, os.O_TRUNC}, {sys.O_SYNC | sys.O_DSYNC | sys.O_RSYNC, os.O_SYNC},
	} {
		if flag&f.guest != 0 {
			flags |= f.host
		}
	}
	return flags
}

// Stat implements sys.FS.
func (f *FS) Stat(name string) (wazerosys.Stat_t, sys.Errno) { return stat(f.root.Stat(local(name))) }

// Lstat implements sys.FS.
func (f *FS) Lstat(name string) (wazerosys.Stat_t, sys.Errno) { return stat(f.root.Lstat(local(name))) }

func stat(info fs.FileInfo, err error) (wazerosys.Stat_t, sys.Errno) {
	if err != nil {
		return wazerosys.Stat_t{}, errnoOf(err)
	}
	return wazerosys.NewStat_t(info), 0
}

// Readlink implements sys.FS. Like other hosts, it hides the targets of absolute links, because they are paths of the
// host.
func (f *FS) Readlink(name string) (string, sys.Errno) {
	target, err := f.root.Readlink(local(name))
	if err == nil && path.IsAbs(target) {
		return "", sys.EPERM
	}
	return target, errnoOf(err)
}

// change makes a change if the guest may write.
func (f *FS) change(do func() error) sys.Errno {
	if !f.cfg.Writable {
		return sys.EROFS
	}
	return errnoOf(do())
}

// Mkdir implements sys.FS.
func (f *FS) Mkdir(name string, perm fs.FileMode) sys.Errno {
	return f.change(func() error { return f.root.Mkdir(local(name), perm) })
}

// Rename implements sys.FS.
func (f *FS) Rename(from, to string) sys.Errno {
	return f.change(func() error { return rename(f.root, local(from), local(to)) })
}

// Link implements sys.FS.
func (f *FS) Link(from, to string) sys.Errno {
	return f.change(func() error { return f.root.Link(local(from), local(to)) })
}

// Symlink implements sys.FS. It refuses absolute targets, which would be different files for the guest and the host.
func (f *FS) Symlink(target, name string) sys.Errno {
	return f.change(func() error {
		if path.IsAbs(target) {
			return syscall.EPERM
		}
		return f.root.Symlink(target, local(name))
	})
}

// Rmdir implements sys.FS.
func (f *FS) Rmdir(name string) sys.Errno { return f.remove(name, true) }

// Unlink implements sys.FS.
func (f *FS) Unlink(name string) sys.Errno { return f.remove(name, false) }

func (f *FS) remove(name string, dir bool) sys.Errno {
	return f.change(func() error {
		info, err := f.root.Lstat(local(name))
		switch {
		case err != nil:
			return err
		case dir && !info.IsDir():
			return syscall.ENOTDIR
		case !dir && info.IsDir():
			return syscall.EISDIR
		}
		return f.root.Remove(local(name))
	})
}

// Utimens implements sys.FS.
func (f *FS) Utimens(name string, atim, mtim int64) sys.Errno {
	return f.change(func() error { return f.root.Chtimes(local(name), timeOf(atim), timeOf(mtim)) })
}

// Lutimens is like Utimens, but does not follow a link at the end of the path.
func (f *FS) Lutimens(name string, atim, mtim int64) sys.Errno {
	if st, errno := f.Lstat(name); errno != 0 || st.Mode&fs.ModeSymlink == 0 {
		return f.Utimens(name, atim, mtim)
	}
	return f.change(func() error { return setLinkTimes(f.root, local(name), atim, mtim) })
}

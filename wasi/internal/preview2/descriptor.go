package preview2

import (
	"io/fs"
	"path"

	"github.com/tetratelabs/wazero/experimental/sys"

	"github.com/manykv/manykv/wasi/internal/hostfs"
)

// descriptor is an open file or directory.
type descriptor struct {
	*sharedFile
	fs    *hostfs.FS
	path  string // in fs
	flags uint8
}

// descriptor-flags, and the only path-flag.
const (
	flagRead uint8 = 1 << iota
	flagWrite
	flagFileSync
	flagDataSync
	flagRequestedSync
	flagMutate

	followLinks uint8 = 1
)

// open-flags.
const (
	openCreate uint8 = 1 << iota
	openDirectory
	openExclusive
	openTruncate
)

// open opens a file for a guest.
func open(in *hostfs.FS, name string, how sys.Oflag, flags uint8) (*descriptor, error) {
	switch flags & (flagRead | flagWrite) {
	case flagRead | flagWrite:
		how |= sys.O_RDWR
	case flagWrite:
		how |= sys.O_WRONLY
	}
	if flags&(flagFileSync|flagDataSync|flagRequestedSync) != 0 {
		how |= sys.O_SYNC
	}
	file, errno := in.OpenFile(name, how, filePerm)
	if errno != 0 {
		return nil, errno
	}
	return &descriptor{&sharedFile{file, 1}, in, name, flags}, nil
}

func (d *descriptor) openAt(follow uint8, name string, how, flags uint8) (*descriptor, error) {
	at, errno := d.at(name)
	if errno != 0 {
		return nil, errno
	}
	if flags&(flagRead|flagWrite) == 0 {
		flags |= flagRead
	}
	var oflag sys.Oflag
	if how&openCreate != 0 {
		oflag |= sys.O_CREAT
		flags |= flagWrite
		if how&openExclusive != 0 {
			oflag |= sys.O_EXCL
		}
	}
	if how&openTruncate != 0 {
		oflag |= sys.O_TRUNC
		flags |= flagWrite
	}
	if how&openDirectory != 0 {
		oflag |= sys.O_DIRECTORY
		if how&openCreate != 0 {
			return nil, sys.EINVAL // create-directory-at creates directories
		}
	}
	if follow&followLinks == 0 {
		oflag |= sys.O_NOFOLLOW
	}
	return open(d.fs, at, oflag, flags)
}

// at returns the path in d.fs for a path relative to the directory d. It must not lead outside d, not even to another
// file of the guest.
func (d *descriptor) at(name string) (string, sys.Errno) {
	switch {
	case !d.isDir():
		return "", sys.ENOTDIR
	case name == "":
		return "", sys.ENOENT
	case !fs.ValidPath(path.Clean(name)):
		return "", sys.EPERM
	}
	return d.path + "/" + name, 0
}

// Permissions of files and directories created by guests, as with WASI preview 1.
const (
	filePerm = 0o600
	dirPerm  = 0o700
)

func (d *descriptor) createDirectory(name string) error {
	return d.do(name, func(at string) sys.Errno { return d.fs.Mkdir(at, dirPerm) })
}

func (d *descriptor) removeDirectory(name string) error { return d.do(name, d.fs.Rmdir) }

func (d *descriptor) unlink(name string) error { return d.do(name, d.fs.Unlink) }

func (d *descriptor) symlink(target, name string) error {
	return d.do(name, func(at string) sys.Errno { return d.fs.Symlink(target, at) })
}

// do applies a change to the file at a path.
func (d *descriptor) do(name string, change func(at string) sys.Errno) error {
	at, errno := d.at(name)
	if errno == 0 {
		errno = change(at)
	}
	return failed(errno)
}

func (d *descriptor) rename(from string, to *descriptor, name string) error {
	return d.both(from, to, name, d.fs.Rename)
}

func (d *descriptor) link(flags uint8, from string, to *descriptor, name string) error {
	if flags&followLinks != 0 {
		return sys.EINVAL // as in wasmtime
	}
	return d.both(from, to, name, d.fs.Link)
}

// both applies a change that involves two paths.
func (d *descriptor) both(from string, to *descriptor, name string, change func(from, to string) sys.Errno) error {
	old, errno := d.at(from)
	if errno != 0 {
		return errno
	}
	return to.do(name, func(at string) sys.Errno {
		if to.fs != d.fs {
			return hostfs.EXDEV
		}
		return change(old, at)
	})
}

func (d *descriptor) readlink(name string) (string, error) {
	at, errno := d.at(name)
	if errno != 0 {
		return "", errno
	}
	target, errno := d.fs.Readlink(at)
	return target, failed(errno)
}

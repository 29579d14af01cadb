//go:build linux

package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/jepsen/throttle"
)

// ImageName is the name of the file that ServeImage serves.
const ImageName = "image"

// ServeImage mounts a directory with one file in memory, whose reads and writes have limits. With a loop device and a
// file system on that file, the kernel's page cache and write-back behave as they do on a real volume.
//
// It serves until the process ends, so that process needs a mount namespace of its own. The file system on the image
// must not be mounted there: an exiting process would wait for itself to serve the last writes.
func ServeImage(dir string, bytes int64, limits throttle.Limits) error {
	if err := missing(os.Geteuid(), fuseDevice); err != nil {
		return err
	}
	fd, err := unix.MemfdCreate(ImageName, unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("disk: create an image: %w", err)
	}
	if err := unix.Ftruncate(fd, bytes); err != nil {
		return errors.Join(fmt.Errorf("disk: image of %d bytes: %w", bytes, err), unix.Close(fd))
	}
	root, file := new(fs.Inode), &image{fd: fd, bytes: bytes, queue: throttle.NewQueue(limits)}
	_, err = fs.Mount(dir, root, &fs.Options{
		AttrTimeout: new(time.Hour),
		OnAdd: func(ctx context.Context) {
			root.AddChild(ImageName, root.NewPersistentInode(ctx, file, fs.StableAttr{}), false)
		},
		MountOptions: fuse.MountOptions{
			DirectMountStrict: true, DisableXAttrs: true, MaxWrite: throttle.MaxOperationBytes, MaxBackground: maxBackground,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO, // otherwise, a loop device sends one request at a time
		},
	})
	if err != nil {
		return errors.Join(fmt.Errorf("disk: mount %s: %w", dir, err), unix.Close(fd))
	}
	return nil
}

// image is a sparse file in memory.
type image struct {
	fs.Inode
	fd    int
	bytes int64
	queue *throttle.Queue
}

// Getattr returns the size.
func (m *image) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Size, out.Mode = uint64(m.bytes), 0o600
	return 0
}

// Statfs returns a block size, without which a loop device discards nothing.
func (*image) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	out.Bsize = blockSize
	return 0
}

// Open bypasses the page cache.
func (*image) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

// Read waits for the limits.
func (m *image) Read(_ context.Context, _ fs.FileHandle, to []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	time.Sleep(m.queue.Add(time.Now(), len(to)))
	n, err := unix.Pread(m.fd, to, offset)
	return fuse.ReadResultData(to[:max(n, 0)]), fs.ToErrno(err)
}

// Write waits for the limits.
func (m *image) Write(_ context.Context, _ fs.FileHandle, from []byte, offset int64) (uint32, syscall.Errno) {
	time.Sleep(m.queue.Add(time.Now(), len(from)))
	n, err := unix.Pwrite(m.fd, from, offset)
	return uint32(max(n, 0)), fs.ToErrno(err)
}

// Fsync costs nothing, because a cloud volume has no volatile cache.
func (*image) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }

// Allocate frees the memory of blocks that a loop device discards or zeroes.
func (m *image) Allocate(_ context.Context, _ fs.FileHandle, offset, bytes uint64, mode uint32) syscall.Errno {
	if mode&(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_ZERO_RANGE) == 0 {
		return syscall.EOPNOTSUPP
	}
	return fs.ToErrno(unix.Fallocate(m.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(offset), int64(bytes)))
}

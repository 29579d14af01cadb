//go:build linux

package disk

import (
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	fuseDevice = "/dev/fuse"
	// maxRequest is the maximum size of a read or write: the limit of Linux.
	maxRequest = 1 << 20
	// maxBackground is how many reads ahead and writes of mappings the kernel keeps
	// in flight; the rest is not limited.
	maxBackground = 64
	// detachTime is how long the serving goroutines may take to end once the kernel has
	// released the mount. They end immediately, unless someone else unmounted it lazily
	// while programs had files open.
	detachTime = 10 * time.Second
	// pollName is a file that go-fuse adds to every mount, see firstPoll.
	pollName = ".go-fuse-epoll-hack"
)

// mount is one mount of the disk. A power cut replaces it by another, whose page cache is
// empty.
type mount struct {
	dir    string
	server *fuse.Server
	served chan struct{} // closed when no operation runs any more
	log    fuseLog
}

// fuseLog passes on go-fuse's log messages until the mount is aborted. After that, go-fuse only
// complains that it cannot send the responses of the remaining operations.
type fuseLog struct{ aborted atomic.Bool }

// Write writes to the output of package log.
func (l *fuseLog) Write(p []byte) (int, error) {
	if l.aborted.Load() {
		return len(p), nil
	}
	return log.Writer().Write(p)
}

// newMount mounts the file system. go-fuse could do this itself (DirectMount), but it
// opens the device so that every child of this process inherits it: the mount would then
// outlive this process, and programs that use it would hang.
func newMount(dir string, serve fuse.RawFileSystem) (*mount, error) {
	fd, err := unix.Open(fuseDevice, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", fuseDevice, err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,max_read=%d,default_permissions,allow_other",
		fd, unix.S_IFDIR, maxRequest)
	if err := unix.Mount("manykv-disk", dir, "fuse.manykv-disk", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return nil, errors.Join(fmt.Errorf("mount %s: %w", dir, err), unix.Close(fd))
	}
	m := &mount{dir: dir, served: make(chan struct{})}
	// The server owns the device from here on.
	m.server, err = fuse.NewServer(serve, fmt.Sprintf("/dev/fd/%d", fd), &fuse.MountOptions{
		MaxWrite: maxRequest, MaxBackground: maxBackground,
		// Nothing changes the files but what the kernel sends and what we tell it of.
		ExplicitDataCacheControl: true,
		DisableXAttrs:            true, DisableReadDirPlus: true,
		DisableSplice: true, // the largest reads do not fit into a pipe, and each would be logged
		Logger:        log.New(&m.log, "jepsen/disk: ", log.LstdFlags),
		PanicHandler:  func(p any) fuse.Status { panic(p) }, // a bug here must not look like an EIO of the disk
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("serve %s: %w", dir, err), unix.Unmount(dir, unix.MNT_DETACH))
	}
	go func() {
		defer close(m.served)
		m.server.Serve()
	}()
	if err := firstPoll(dir); err != nil {
		return nil, errors.Join(fmt.Errorf("first use of %s: %w", dir, err), m.abort())
	}
	return m, nil
}

// firstPoll makes the kernel learn that files here cannot be polled. Otherwise, when this process
// opens a file of the mount, Go's runtime adds it to its epoll set by a system call that waits for a
// response from this very process.
func firstPoll(dir string) error {
	fd, err := unix.Open(filepath.Join(dir, pollName), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	_, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return errors.Join(err, unix.Close(fd))
}

// abort unmounts the file system even if it is in use. MNT_FORCE ends the connection to the
// kernel, and with it all operations and the serving goroutines, even if the mount also exists
// in other mount namespaces. MNT_DETACH removes the mount although files are open.
func (m *mount) abort() error {
	m.log.aborted.Store(true)
	err := unix.Unmount(m.dir, unix.MNT_FORCE|unix.MNT_DETACH)
	if err != nil {
		err = fmt.Errorf("unmount %s: %w", m.dir, err)
	}
	late := time.NewTimer(detachTime)
	defer late.Stop()
	select {
	case <-m.served:
		return err
	case <-late.C:
		return errors.Join(err, fmt.Errorf("operations on %s still run after %s", m.dir, detachTime))
	}
}

// dropCache drops the kernel's cached pages of a file: n bytes from off, or all if n is
// negative. The caller must hold no lock, because it waits for reads.
func (m *mount) dropCache(ino uint64, off, n int64) error {
	switch status := m.server.InodeNotify(ino, off, n); status {
	case fuse.OK, fuse.ENOENT: // the kernel has nothing of it
		return nil
	default:
		return fmt.Errorf("drop cached pages of file %d: %w", ino, syscall.Errno(status))
	}
}

// checkMount returns an error if nothing can be mounted there. It removes a dead mount.
func checkMount(dir string) error {
	if err := missing(os.Geteuid(), fuseDevice); err != nil {
		return err
	}
	// stat(2) may be answered from what the kernel was told by the dead process.
	if err := unix.Statfs(dir, new(unix.Statfs_t)); errors.Is(err, syscall.ENOTCONN) {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			return fmt.Errorf("disk: unmount what a dead process left at %s: %w", dir, err)
		}
	}
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("disk: mount point: %w", err)
	}
	if !info.IsDir() {
		return fmt.Errorf("disk: mount point %s is a file, want a directory", dir)
	}
	return nil
}

// missing returns an error if the user cannot mount file systems with this device.
func missing(uid int, device string) error {
	if uid != 0 {
		return fmt.Errorf("%w: needs root to mount, the user id is %d", ErrUnavailable, uid)
	}
	if _, err := os.Stat(device); err != nil {
		return fmt.Errorf("%w: needs FUSE: %w", ErrUnavailable, err)
	}
	return nil
}

//go:build linux

package disk

import (
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// file is the data of one file: the live data, which readers see, and the durable
// data, each in a file of the store. The store is never synced, because its content
// is worthless once this process has ended.
type file struct {
	livePath, durablePath string
	space                 *space

	// size is the live size. Written under mu, read without it.
	size atomic.Int64

	mu    sync.RWMutex // guards what follows, and writes; taken after volume.mu
	users int          // calls of open without a close
	live  *os.File     // size bytes long
	// durable is nil until it is needed, and durableSize bytes long.
	durable     *os.File
	durableSize int64
	// low is the smallest size since the last sync. If it is less than durableSize,
	// a truncation is not durable yet.
	low int64
	// dirty holds the blocks that the next sync makes durable, failed those whose sync
	// failed: they become dirty only when written again.
	dirty, failed blockSet
}

func newFile(store string, ino uint64, space *space) *file {
	name := strconv.FormatUint(ino, 10)
	return &file{
		livePath: filepath.Join(store, liveDir, name), durablePath: filepath.Join(store, durableDir, name),
		space: space, dirty: blockSet{}, failed: blockSet{},
	}
}

// open opens the live file for reads and writes, until close was called as often.
func (f *file) open() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.openLive(); err != nil {
		return err
	}
	f.users++
	return nil
}

func (f *file) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users--
	if f.users > 0 {
		return nil
	}
	return f.closeFiles()
}

// closeFiles closes the files in the store. The caller holds mu.
func (f *file) closeFiles() error {
	var errs []error
	for _, open := range []**os.File{&f.live, &f.durable} {
		if *open != nil {
			errs = append(errs, (*open).Close())
			*open = nil
		}
	}
	return errors.Join(errs...)
}

// The caller holds mu.
func (f *file) openLive() (err error) {
	if f.live == nil {
		f.live, err = os.OpenFile(f.livePath, os.O_RDWR|os.O_CREATE, 0o600)
	}
	return err
}

// The caller holds mu.
func (f *file) openDurable() (err error) {
	if f.durable == nil {
		f.durable, err = os.OpenFile(f.durablePath, os.O_RDWR|os.O_CREATE, 0o600)
	}
	return err
}

// synced reports whether everything is durable. The caller holds mu.
func (f *file) synced() bool {
	return len(f.dirty) == 0 && len(f.failed) == 0 && f.size.Load() == f.durableSize && f.low >= f.durableSize
}

func (f *file) read(p []byte, off int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	n, err := f.live.ReadAt(p, off)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// write writes p at off, or only its beginning if the disk becomes full.
func (f *file) write(p []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	size := f.size.Load()
	end, err := f.grow(off, off+int64(len(p)))
	if err != nil {
		return 0, err
	}
	n, err := f.live.WriteAt(p[:end-off], off)
	f.markDirty(off, off+int64(n))
	f.size.Store(max(size, off+int64(n)))
	if err != nil {
		f.space.give(wholeBlocks(max(end, size)) - wholeBlocks(f.size.Load()))
		return n, fmt.Errorf("write the live file: %w", err)
	}
	return n, nil
}

// grow reserves space for the bytes from off to end, and returns the end of what it
// got. The caller holds mu.
func (f *file) grow(off, end int64) (int64, error) {
	have := wholeBlocks(f.size.Load())
	if end <= have {
		return end, nil
	}
	// Space that ends before off would be useless.
	got := f.space.takeUpTo(wholeBlocks(end)-have, max(wholeBlocks(off+1)-have, 0))
	end = min(end, have+got)
	if end <= off {
		return 0, syscall.ENOSPC
	}
	return end, nil
}

// The caller holds mu.
func (f *file) markDirty(off, end int64) {
	if off >= end {
		return
	}
	first, last := blocksOf(off, end)
	f.dirty.add(first, last)
	f.failed.remove(first, last)
}

func (f *file) truncate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.resize(size)
}

// resize is truncate for a caller that holds mu.
func (f *file) resize(size int64) error {
	old := f.size.Load()
	more := wholeBlocks(size) - wholeBlocks(old)
	if more > 0 && !f.space.take(more) {
		return syscall.ENOSPC
	}
	if err := f.live.Truncate(size); err != nil {
		f.space.give(max(more, 0))
		return fmt.Errorf("truncate the live file: %w", err)
	}
	if more < 0 {
		f.space.give(-more)
	}
	f.size.Store(size)
	if size < old {
		f.low = min(f.low, size)
		_, last := blocksOf(0, size)
		f.dirty.removeFrom(last)
		f.failed.removeFrom(last)
	}
	return nil
}

// allocate implements fallocate(2): it extends the file or zeros a part of it.
func (f *file) allocate(off, end int64, mode uint32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	const keep, punch, zero = unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE
	switch mode {
	case 0, zero:
		if size := f.size.Load(); end > size {
			if err := f.resize(end); err != nil {
				return err
			}
		}
	case keep, keep | zero, keep | punch:
		// Space beyond the end is not counted: a file uses its size.
	default:
		return syscall.EOPNOTSUPP
	}
	if mode&(punch|zero) == 0 {
		return nil
	}
	end = min(end, f.size.Load())
	if off >= end {
		return nil
	}
	if err := unix.Fallocate(int(f.live.Fd()), keep|punch, off, end-off); err != nil {
		return fmt.Errorf("zero a part of the live file: %w", err)
	}
	f.markDirty(off, end)
	return nil
}

// dirtyBytes returns how much the next sync writes.
func (f *file) dirtyBytes() (bytes int) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, word := range f.dirty {
		bytes += bits.OnesCount64(word) * blockSize
	}
	return bytes
}

func (f *file) sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.synced() {
		return nil
	}
	size := f.size.Load()
	if err := f.openDurable(); err != nil {
		return err
	}
	if err := f.truncateDurable(); err != nil {
		return err
	}
	for first, last := range f.dirty.runs() {
		if err := copyRange(f.durable, f.live, first*blockSize, min(last*blockSize, size)); err != nil {
			return fmt.Errorf("make durable: %w", err)
		}
	}
	if err := f.durable.Truncate(size); err != nil {
		return fmt.Errorf("make the size durable: %w", err)
	}
	f.durableSize, f.low = size, size
	clear(f.dirty)
	return nil
}

// truncateDurable makes a truncation durable, if there was one since the last sync.
// The caller holds mu.
func (f *file) truncateDurable() error {
	if f.low >= f.durableSize {
		return nil
	}
	if err := f.durable.Truncate(f.low); err != nil {
		return fmt.Errorf("make a truncation durable: %w", err)
	}
	f.durableSize = f.low
	return nil
}

// failSync is a failed sync: dirty blocks count as clean without being durable, as on
// Linux since 4.13.
func (f *file) failSync() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failed.addAll(f.dirty)
	clear(f.dirty)
}

// remove deletes the file, which is no longer in use, from the store.
func (f *file) remove() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	errs := []error{f.closeFiles()}
	for _, path := range []string{f.livePath, f.durablePath} {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// copyBuffer is the number of bytes copied by one call: a word of blocks.
const copyBuffer = wordBlocks * blockSize

var copyBuffers = sync.Pool{New: func() any { return new([copyBuffer]byte) }}

// copyRange copies the bytes from off up to end, or to the end of the source. It
// does not use copy_file_range(2), which shares blocks on some file systems and so
// moves the cost to the next write.
func copyRange(dst, src *os.File, off, end int64) error {
	buf := copyBuffers.Get().(*[copyBuffer]byte)
	defer copyBuffers.Put(buf)
	for off < end {
		n, err := src.ReadAt(buf[:min(end-off, copyBuffer)], off)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n == 0 {
			return nil
		}
		if _, err := dst.WriteAt(buf[:n], off); err != nil {
			return err
		}
		off += int64(n)
	}
	return nil
}

package uncached

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// setDirect turns direct reads on or off. Without them, it evicts the file from the cache instead.
func setDirect(fd uintptr, direct bool) {
	flags := 0
	if direct {
		flags = unix.O_DIRECT
	}
	if _, err := unix.FcntlInt(fd, unix.F_SETFL, flags); err != nil || !direct {
		evict(fd)
	}
}

func evict(fd uintptr) {
	_ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) // a file that has no cache may refuse
}

// Evict removes the synced parts of a directory's files from the page cache. It is for files that a
// library reads, even through a memory mapping.
func Evict(dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if err := pageOut(dir); err != nil {
		return err
	}
	for _, file := range files {
		f, err := os.Open(filepath.Join(dir, file.Name()))
		if err == nil {
			evict(f.Fd())
			err = f.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// pageOut reclaims the pages of a directory's files that this process has mapped, which fadvise
// would skip. MADV_PAGEOUT never loses data, so it does no harm if a mapping has just been replaced.
func pageOut(dir string) error {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return err
	}
	mappings, _ := os.ReadFile("/proc/self/maps") // a sandbox may hide it
	for line := range strings.Lines(string(mappings)) {
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err == nil && strings.Contains(line, " "+dir+"/") {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_PAGEOUT) // it needs Linux 5.4
		}
	}
	return nil
}

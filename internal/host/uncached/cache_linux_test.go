package uncached

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/internal/testkit"
)

func TestReadsReachTheDisk(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	dir, content := t.TempDir(), make([]byte, 3*chunkBytes+123)
	rand.Read(content)
	f, err := os.Create(filepath.Join(dir, "file"))
	testkit.Must(t, err)
	defer f.Close()
	f.Write(content)
	testkit.Must(t, f.Sync())
	reachesDisk := func(r io.ReaderAt) bool {
		var before, after unix.Rusage
		unix.Getrusage(unix.RUSAGE_THREAD, &before)
		got, err := io.ReadAll(io.NewSectionReader(r, 0, 1<<30))
		if err != nil || !bytes.Equal(got, content) {
			t.Fatalf("got %d bytes, %v, want the file's %d", len(got), err, len(content))
		}
		unix.Getrusage(unix.RUSAGE_THREAD, &after)
		return 512*int(after.Inblock-before.Inblock) > len(content)/2
	}
	evict(f.Fd())
	hasDisk := reachesDisk(f)
	mapped, err := unix.Mmap(int(f.Fd()), 0, len(content), unix.PROT_READ, unix.MAP_SHARED)
	testkit.Must(t, err)
	defer unix.Munmap(mapped)
	reachesDisk(bytes.NewReader(mapped))
	testkit.Must(t, Evict(dir))
	evicted, direct := reachesDisk(bytes.NewReader(mapped)), reachesDisk(NewReader(f))
	if !hasDisk {
		t.Skip("this file system counts no reads from a disk")
	}
	if !evicted || !direct {
		t.Errorf("reads reached the disk after Evict: %t, with a Reader: %t", evicted, direct)
	}
}

//go:build unix

package hostfs

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/tetratelabs/wazero/experimental/sys"
	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/internal/testkit"
)

// A FIFO and a socket are listed, but not opened: opening a FIFO would wait for its other end.
func TestNoFiles(t *testing.T) {
	f, top := tree(t, Config{Writable: true}, map[string]string{"in/link": "-> fifo"})
	testkit.Must(t, unix.Mkfifo(filepath.Join(top, "in", "fifo"), 0o600))
	t.Chdir(filepath.Join(top, "in")) // a socket's path is short
	socket, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", "socket")
	testkit.Must(t, err)
	defer func() { testkit.Must(t, socket.Close()) }()
	for _, name := range []string{"fifo", "link", "socket"} {
		for _, flag := range []sys.Oflag{sys.O_RDONLY, sys.O_WRONLY, sys.O_RDWR | sys.O_CREAT} {
			if _, errno := f.OpenFile(name, flag, 0); errno != sys.ENOTSUP {
				t.Errorf("%s: %v, want %v", name, errno, sys.ENOTSUP)
			}
		}
		if errno := f.Rename(name+"/a", "a"); errno != sys.ENOTDIR {
			t.Errorf("rename a file in %s: %v, want %v", name, errno, sys.ENOTDIR)
		}
		if _, errno := f.Stat(name); errno != 0 {
			t.Errorf("%s: %v", name, errno)
		}
	}
}

package intake

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// socketHungUp asks the kernel.
func socketHungUp(conn net.Conn) (gone bool) {
	sys, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sys.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // this fails if our side has closed the connection
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		gone = err == nil && n > 0
	})
	return gone
}

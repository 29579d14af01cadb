package transport

import (
	"math"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitSilence makes the kernel end a connection whose other side does not acknowledge what we
// sent, because keep-alives are only sent when nothing waits for an acknowledgement. By default the
// kernel waits for a quarter of an hour, and writeWait only ends pending writes. The limit also applies
// while the other side is alive but does not read.
func limitSilence(conn net.Conn, limit time.Duration) {
	withSocket(conn, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit/time.Millisecond))
	})
}

// unacknowledged returns how many sent bytes the other host has not acknowledged, or 0 if that is
// unknown.
func unacknowledged(conn net.Conn) (bytes int) {
	withSocket(conn, func(fd int) {
		if n, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ); err == nil {
			bytes = n
		}
	})
	return bytes
}

// receiveBuffer returns the size of a socket's receive buffer in the kernel, including the kernel's
// own overhead, or 0 if it is unknown.
func receiveBuffer(conn net.PacketConn) (bytes int) {
	withSocket(conn, func(fd int) {
		if n, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF); err == nil {
			bytes = n
		}
	})
	return bytes
}

func withSocket(conn any, f func(fd int)) {
	if sys, ok := conn.(syscall.Conn); ok {
		if raw, err := sys.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // this fails if the connection has ended
		}
	}
}

// countSegments counts a TCP connection's segments. A retransmission that the other side reports as
// a duplicate was due to a late acknowledgement, not to loss.
func countSegments(conn net.Conn) (c PacketCounts) {
	withSocket(conn, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			c.Sent, c.Received = int64(info.Data_segs_out), int64(info.Data_segs_in)
			c.Lost = int64(info.Total_retrans) - int64(info.Dsack_dups)
		}
	})
	return c
}

// minRoundTrip returns the shortest recent round trip of a TCP connection's segments, or 0 if it is unknown.
func minRoundTrip(conn net.Conn) (shortest time.Duration) {
	withSocket(conn, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.Min_rtt != math.MaxUint32 {
			shortest = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return shortest
}

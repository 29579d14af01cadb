// Package openfiles divides the process's limit of open files, so that clients can never take the
// descriptors that a node needs for its store, its journal, other nodes and health probes.
//
// Nothing is counted. POSIX gives each new file the lowest free descriptor, so a connection's
// descriptor shows that all lower ones are in use. Every port refuses a client whose descriptor is
// in the reserve, the top part of the range. This also accounts for the files of a program that
// embeds a node, and for several nodes in one process.
package openfiles

import (
	"crypto/tls"
	"errors"
	"net"
	"syscall"
)

const (
	// baseReserve is enough for the shares below, the connections of 128 nodes, a journal of 64 GiB,
	// and four log files for each of 256 shards. With a low limit, the reserve is half of it.
	baseReserve = 8192
	// ampleLimit leaves room for 10,000 Redis, 10,000 HTTP and 4,096 native clients. Half of the descriptors
	// above it are added to the reserve for tables, of which a store has about 15,000 per TB.
	ampleLimit = 32768
	// minShare keeps a node working under any limit at which it can start.
	minShare = 8
	// unlimited stands for a limit that is unknown, or too high to matter.
	unlimited = 1 << 30
)

// ErrReserved is the reason for refusing a client that Admits does not admit.
var ErrReserved = errors.New("too many connections for the limit of open files; close some, or raise it (ulimit -n)")

// Budget is the division of a limit. All fields but Clients are shares of the reserve. The rest of
// it is for the journal, other nodes, and files that are open briefly.
type Budget struct {
	Clients    int // descriptors below the reserve, which all ports and the node's own files share
	Tables     int // files that the store may keep open
	Handshakes int // connections to the node's port that may turn out to be from other nodes
	Probes     int // connections to each HTTP port that may turn out to be health probes
}

// Current returns the budget for the process's limit.
func Current() Budget { return divide(processLimit()) }

func divide(limit int) Budget {
	reserve := min(limit/2, baseReserve)
	moreTables := max(limit-ampleLimit, 0) / 2
	return Budget{
		Clients:    limit - reserve - moreTables,
		Tables:     max(reserve/4, minShare) + moreTables,
		Handshakes: max(reserve/8, minShare),
		Probes:     max(reserve/32, minShare),
	}
}

// Admits reports whether a client may keep a connection that a listener has accepted. The
// connection must not be wrapped in anything but TLS: one without a descriptor is always admitted.
func Admits(conn net.Conn) bool {
	admitted := true
	if socket, ok := Socket(conn).(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil { // errors mean that it is closed
			_ = raw.Control(func(fd uintptr) { admitted = fd < uintptr(Current().Clients) })
		}
	}
	return admitted
}

// Socket returns the connection below a TLS connection, and any other one unchanged. Closing it
// frees the descriptor without waiting for the other side.
func Socket(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return conn
}

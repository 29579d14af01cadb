package transport

import (
	"net"
	"slices"
	"sync"
)

const (
	// maxUnproven limits the TCP connections whose other side is not authenticated yet.
	maxUnproven = 1024
	// maxUnprovenClients limits the client handshakes among them, which wait for turns. The rest is
	// reserved for nodes, and for connections that have not said yet what they are.
	maxUnprovenClients = 768
)

// unproven holds the TCP connections that are not authenticated yet. It always has room for a new
// one, so that neither silent connections nor a crowd of clients can lock out a node.
type unproven struct {
	mu      sync.Mutex
	conns   []unprovenConn // oldest first
	clients int
}

type unprovenConn struct {
	conn   net.Conn
	client bool // it waits for turns
}

// add adds a connection. At the limit it makes room, and returns the connection that the caller must
// close: the oldest that is not a client's. A node's handshake is over long before it is the oldest.
// Clients keep their place in the queue, or none of them might ever finish.
func (u *unproven) add(conn net.Conn) (evicted net.Conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.conns) >= maxUnproven {
		i := slices.IndexFunc(u.conns, func(c unprovenConn) bool { return !c.client })
		evicted = u.conns[i].conn
		u.conns = slices.Delete(u.conns, i, i+1)
	}
	u.conns = append(u.conns, unprovenConn{conn: conn})
	return evicted
}

// admitClient records that a connection is a client's. It returns false if the connection was
// evicted, or is one too many.
func (u *unproven) admitClient(conn net.Conn) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	i := u.index(conn)
	if i < 0 || u.clients >= maxUnprovenClients {
		return false
	}
	u.conns[i].client = true
	u.clients++
	return true
}

// remove removes a connection whose handshake has ended. It returns false if it was evicted.
func (u *unproven) remove(conn net.Conn) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	i := u.index(conn)
	if i < 0 {
		return false
	}
	if u.conns[i].client {
		u.clients--
	}
	u.conns = slices.Delete(u.conns, i, i+1)
	return true
}

func (u *unproven) index(conn net.Conn) int {
	return slices.IndexFunc(u.conns, func(c unprovenConn) bool { return c.conn == conn })
}

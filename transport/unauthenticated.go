package transport

import (
	"net"
	"slices"
	"sync"
)

// unauthenticatedConns holds the TCP connections that are not authenticated yet. It always has room for a new
// one, so that neither silent connections nor a crowd of clients can lock out a node.
type unauthenticatedConns struct {
	limit int // the maximum number of connections; at least 8

	mu             sync.Mutex
	conns          []unauthenticatedConn // oldest first
	clients, nodes int                   // connections that cannot be evicted
}

type unauthenticatedConn struct {
	conn net.Conn
	kept *int // the count of clients or nodes that includes it; nil if it can be evicted
}

// maxClients limits the handshakes of clients, which wait for permits.
func (u *unauthenticatedConns) maxClients() int { return u.limit * 3 / 4 }

// maxNodes limits the handshakes of nodes and probes that cannot be evicted. The rest of the room
// is for connections that have not said yet what they are.
func (u *unauthenticatedConns) maxNodes() int { return u.limit / 8 }

// add adds a connection. At the limit it makes room, and returns the connection that the caller must
// close.
func (u *unauthenticatedConns) add(conn net.Conn) (evicted net.Conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.conns) >= u.limit {
		i := slices.IndexFunc(u.conns, func(c unauthenticatedConn) bool { return c.kept == nil })
		evicted = u.conns[i].conn
		u.conns = slices.Delete(u.conns, i, i+1)
	}
	u.conns = append(u.conns, unauthenticatedConn{conn: conn})
	return evicted
}

// keep protects a connection that has sent its TLS hello from eviction, or none in a long queue
// might ever finish. It returns false if too many of its kind are protected.
func (u *unauthenticatedConns) keep(conn net.Conn, client bool) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	count, limit := &u.nodes, u.maxNodes()
	if client {
		count, limit = &u.clients, u.maxClients()
	}
	i := u.index(conn)
	if i < 0 || *count >= limit {
		return false
	}
	u.conns[i].kept = count
	*count++
	return true
}

// remove removes a connection whose handshake has ended. It returns false if it was evicted.
func (u *unauthenticatedConns) remove(conn net.Conn) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	i := u.index(conn)
	if i < 0 {
		return false
	}
	if count := u.conns[i].kept; count != nil {
		*count--
	}
	u.conns = slices.Delete(u.conns, i, i+1)
	return true
}

func (u *unauthenticatedConns) index(conn net.Conn) int {
	return slices.IndexFunc(u.conns, func(c unauthenticatedConn) bool { return c.conn == conn })
}

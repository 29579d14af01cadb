package intake

import (
	"context"
	"net"

	"github.com/manykv/manykv/internal/testhook/simhost"
)

// connKey is the context key of a request's connection.
type connKey struct{}

// WithConn returns a context for the requests of a TCP connection. A server that has not read a request to its end does
// not notice when the client leaves, so the gate asks the kernel.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// ConnClosed reports whether the client has closed the connection of a context from WithConn.
func ConnClosed(ctx context.Context) bool {
	conn, ok := ctx.Value(connKey{}).(net.Conn)
	return ok && HungUp(conn)
}

// HungUp reports whether the other side has closed a connection, even if data is left to read.
func HungUp(conn net.Conn) bool {
	if simulated, ok := conn.(simhost.Conn); ok {
		return simulated.HungUp()
	}
	return socketHungUp(conn)
}

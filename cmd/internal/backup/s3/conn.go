package s3

import (
	"context"
	"net"
	"time"
)

const (
	connectTimeout = 10 * time.Second
	// idleTimeout is how long a connection may be silent during a request: some servers send
	// nothing while they complete a large upload.
	idleTimeout = 2 * time.Minute
)

// conn is a connection that fails only when no data has passed for idleTimeout.
type conn struct{ net.Conn }

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return conn{c}, nil
}

func (c conn) Read(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(idleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// Write also extends the deadline of the Read that waits for the response.
func (c conn) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(idleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

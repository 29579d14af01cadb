package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// bufferBytes is how much a writer may be ahead of its reader.
	bufferBytes = 1 << 20
	// segmentBytes is the most that arrives at once, so that a large write on a slow link shows progress.
	segmentBytes = 32 << 10
)

// conn is one end of a connection. One goroutine at a time may read, and one may write.
type conn struct {
	net            *Network
	owner          *Process
	peer           *conn
	link           link
	local, remote  netip.AddrPort
	reader, writer waiter

	incoming  []segment
	unread    int       // the bytes in incoming
	busyUntil time.Time // when all that was written has left this end
	sentEOF   bool
	err       error // why this end can no longer be used
}

// segment is data on its way to a reader.
type segment struct {
	data    []byte // nil: the end of the stream
	arrival time.Time
}

func (p *Process) newConn(local, remote netip.AddrPort) *conn {
	c := &conn{
		net: p.net, owner: p, link: between(local.Addr(), remote.Addr()), local: local, remote: remote,
		reader: newWaiter(), writer: newWaiter(),
	}
	p.net.conns[c] = struct{}{}
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.err != nil:
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: c.err}
		case c.reader.expired():
			return 0, os.ErrDeadlineExceeded
		case len(c.incoming) == 0 || c.net.isCut(c.link):
			c.net.wait(&c.reader, time.Time{})
		case time.Now().Before(c.incoming[0].arrival):
			c.net.wait(&c.reader, c.incoming[0].arrival)
		case c.incoming[0].data == nil:
			return 0, io.EOF
		default:
			return c.take(b), nil
		}
	}
}

// take reads from the first segment.
func (c *conn) take(b []byte) int {
	first := &c.incoming[0]
	n := copy(b, first.data)
	first.data = first.data[n:]
	if len(first.data) == 0 {
		c.incoming = c.incoming[1:]
	}
	c.unread -= n
	c.peer.writer.wake()
	return n
}

func (c *conn) Write(b []byte) (written int, _ error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for written < len(b) {
		full := c.peer.unread >= bufferBytes
		switch {
		case c.err != nil:
			return written, &net.OpError{Op: "write", Net: "tcp", Err: c.err}
		case c.sentEOF || full && c.peer.err != nil:
			return written, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
		case c.writer.expired():
			return written, os.ErrDeadlineExceeded
		case full:
			c.net.wait(&c.writer, time.Time{})
		default:
			end := min(len(b), written+segmentBytes)
			c.send(bytes.Clone(b[written:end]))
			written = end
		}
	}
	return written, nil
}

func (c *conn) send(data []byte) {
	if now := time.Now(); c.busyUntil.Before(now) {
		c.busyUntil = now
	}
	sending, travel := c.net.timing(c.link, len(data))
	c.busyUntil = c.busyUntil.Add(sending)
	c.sentEOF = data == nil
	c.peer.incoming = append(c.peer.incoming, segment{data, c.busyUntil.Add(travel)})
	c.peer.unread += len(data)
	if len(c.peer.incoming) == 1 {
		c.peer.reader.wake()
	}
}

// HungUp implements simhost.Conn.
func (c *conn) HungUp() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.net.isCut(c.link) {
		return false
	}
	return slices.ContainsFunc(c.incoming, func(s segment) bool { return s.data == nil && !time.Now().Before(s.arrival) })
}

func (c *conn) CloseWrite() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.send(nil)
	return nil
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	c.send(nil)
	c.fail(net.ErrClosed)
}

func (c *conn) fail(err error) {
	c.err = err
	delete(c.net.conns, c)
	c.reader.wake()
	c.writer.wake()
	c.peer.writer.wake()
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) SetDeadline(at time.Time) error      { return c.net.setDeadline(at, &c.reader, &c.writer) }
func (c *conn) SetReadDeadline(at time.Time) error  { return c.net.setDeadline(at, &c.reader) }
func (c *conn) SetWriteDeadline(at time.Time) error { return c.net.setDeadline(at, &c.writer) }

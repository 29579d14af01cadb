package transport

import (
	"context"
	"errors"
	"math"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// bulkPiece is the size of one write. Before each, the rate is checked and the deadline
	// renewed.
	bulkPiece = 64 << 10
	// A stream may run ahead of the rate by bulkBurstTime, and at least by bulkBurst bytes, so that a
	// timer that is a millisecond late costs no throughput.
	bulkBurstTime = 4 * time.Millisecond
	bulkBurst     = 4 * bulkPiece
	// bulkWait is the maximum time for a piece. It is longer than any pause of a healthy peer's
	// disk. If the sender is dead, the receiver notices that within seconds.
	bulkWait = 20 * time.Second
)

// newBulkLimiter returns the limiter that all bulk streams of a transport share.
func newBulkLimiter(bytesPerSecond int64) *rate.Limiter {
	burst := min(bytesPerSecond/int64(time.Second/bulkBurstTime), math.MaxInt32)
	return rate.NewLimiter(rate.Limit(bytesPerSecond), max(int(burst), bulkBurst))
}

// bulkConn is one end of a bulk stream. Its writes are rate-limited, and each read and write has a
// time limit.
type bulkConn struct {
	net.Conn // the stream
	pace     *rate.Limiter
	stats    *counters
	ctx      context.Context // ends with Close and with the connection
	cancel   context.CancelFunc
	left     func() // called once, by Close

	writing sync.Mutex // held during a Write with all its pieces

	mu      sync.Mutex
	closed  bool
	readBy  time.Time // deadlines set by the owner; zero: none
	writeBy time.Time
}

// newBulkConn creates one end of a stream whose connection lives as long as ctx.
func newBulkConn(ctx context.Context, t *Transport, stream net.Conn, left func()) *bulkConn {
	c := &bulkConn{Conn: stream, pace: t.pace, stats: &t.stats, left: left}
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// Read fails if no data arrives for bulkWait.
func (c *bulkConn) Read(b []byte) (int, error) {
	if err := c.renew(&c.readBy, c.Conn.SetReadDeadline); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(b)
	c.stats.bulkIn.Add(uint64(n))
	return n, err
}

// Write waits for the rate limit, and for the other side to read.
func (c *bulkConn) Write(b []byte) (written int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	for len(b) > 0 && err == nil {
		piece := b[:min(len(b), bulkPiece)]
		if err := c.pace.WaitN(c.ctx, len(piece)); err != nil {
			return written, c.ended(err)
		}
		if err := c.renew(&c.writeBy, c.Conn.SetWriteDeadline); err != nil {
			return written, err
		}
		var n int
		n, err = c.Conn.Write(piece)
		c.stats.bulkOut.Add(uint64(n))
		written += n
		b = b[n:]
	}
	return written, err
}

// ended returns why the connection has ended, if it has, instead of an error that only follows from
// that.
func (c *bulkConn) ended(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return net.ErrClosed
	case c.ctx.Err() != nil:
		return context.Cause(c.ctx)
	default:
		return err
	}
}

// renew allows bulkWait for the next piece, unless the owner has set a deadline.
func (c *bulkConn) renew(owners *time.Time, set func(time.Time) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	if !owners.IsZero() {
		return nil
	}
	return set(time.Now().Add(bulkWait))
}

// SetReadDeadline replaces the time limit for a Read without progress. A zero value restores it.
func (c *bulkConn) SetReadDeadline(at time.Time) error {
	return c.replace(&c.readBy, at, c.Conn.SetReadDeadline)
}

// SetWriteDeadline replaces the time limit for a Write without progress. A zero value restores it.
// It does not shorten waits for the rate limit.
func (c *bulkConn) SetWriteDeadline(at time.Time) error {
	return c.replace(&c.writeBy, at, c.Conn.SetWriteDeadline)
}

// SetDeadline sets both deadlines.
func (c *bulkConn) SetDeadline(at time.Time) error {
	return errors.Join(c.SetReadDeadline(at), c.SetWriteDeadline(at))
}

func (c *bulkConn) replace(owners *time.Time, at time.Time, set func(time.Time) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	*owners = at
	if at.IsZero() {
		at = time.Now().Add(bulkWait)
	}
	return set(at)
}

// Close ends both directions. Pending reads and writes fail.
func (c *bulkConn) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true // from here on, nothing changes the deadline that the stream's Close sets
	c.mu.Unlock()
	c.cancel()
	err := c.Conn.Close()
	c.left()
	return err
}

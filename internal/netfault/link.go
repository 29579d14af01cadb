// Package netfault cuts and slows real TCP and UDP traffic, without root. It forwards the traffic over
// loopback, so deadlines, buffers and half-closed connections behave as on any socket.
//
// A link never reorders or corrupts bytes. While it is cut, it holds a connection's bytes back, as
// TCP's retransmissions would, and drops datagrams. The kernel still acknowledges packets, so
// programs must notice the silence themselves. If one side closes during a cut, the connection ends
// for both, and the held bytes are lost.
//
// A Link is safe for concurrent use. Its goroutines end with their connections, or with Close.
package netfault

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// chunkBytes and maxChunks limit the bytes in transit to 4 MiB for each direction of a connection.
	chunkBytes = 32 << 10
	maxChunks  = 128
	// burstsPerSecond is how often a link with a limited rate delivers bytes.
	burstsPerSecond = 10
)

// Condition is what a link does to its traffic, in both directions. The zero value is a healthy link.
type Condition struct {
	Cut            bool
	CutConns       []string      // cuts only the TCP connections that were dialled from these addresses
	Delay          time.Duration // added to the travel time on TCP
	BytesPerSecond int           // limits each TCP connection; 0: unlimited
	MaxDatagram    int           // larger datagrams are dropped; 0: unlimited
}

func (c Condition) cuts(dialler string) bool { return c.Cut || slices.Contains(c.CutConns, dialler) }

// Link is a network path.
type Link struct {
	ctx        context.Context // ends with Close
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	mu        sync.Mutex
	condition Condition
	changed   chan struct{} // closed when condition is replaced
}

// NewLink returns a healthy link.
func NewLink() *Link {
	l := &Link{changed: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Close ends all connections and proxies. No Dial may be in progress.
func (l *Link) Close() {
	l.cancel()
	l.goroutines.Wait()
}

// Set changes the condition, also for the bytes in transit.
func (l *Link) Set(c Condition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.condition = c
	close(l.changed)
	l.changed = make(chan struct{})
}

// Condition returns what was set last.
func (l *Link) Condition() Condition {
	c, _ := l.watch()
	return c
}

func (l *Link) watch() (c Condition, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.condition, l.changed
}

// Dial opens a TCP connection over the link. It waits while the link is cut.
func (l *Link) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if !l.awaitArrival(ctx, "", time.Time{}) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	}
	far, err := dialTCP(ctx, addr)
	if err != nil {
		return nil, err
	}
	own, near, err := socketPair(ctx)
	if err != nil {
		return nil, errors.Join(err, far.Close())
	}
	l.goroutines.Go(func() { l.join(near, far) })
	return own, nil
}

func dialTCP(ctx context.Context, addr string) (*net.TCPConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

func listenTCP() (*net.TCPListener, error) {
	return net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
}

// socketPair returns both ends of a connection. Those of net.Pipe have no buffers, and cannot half-close.
func socketPair(ctx context.Context) (dialled, accepted *net.TCPConn, err error) {
	listener, err := listenTCP()
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = listener.Close() }() // the connection does not depend on it
	if dialled, err = dialTCP(ctx, listener.Addr().String()); err != nil {
		return nil, nil, err
	}
	for {
		if accepted, err = listener.AcceptTCP(); err != nil {
			return nil, nil, errors.Join(err, dialled.Close())
		}
		if accepted.RemoteAddr().String() == dialled.LocalAddr().String() {
			return dialled, accepted, nil
		}
		_ = accepted.Close() // it was meant for the port's previous owner
	}
}

// chunk is bytes in transit.
type chunk struct {
	bytes []byte
	sent  time.Time
}

// join forwards between the dialler's connection and the far one until both directions have ended.
func (l *Link) join(near, far *net.TCPConn) {
	ctx, end := context.WithCancel(l.ctx)
	defer end()
	l.goroutines.Go(func() {
		<-ctx.Done()
		_ = errors.Join(near.Close(), far.Close()) // there is nobody to tell
	})
	dialler := near.RemoteAddr().String()
	forward := func(to, from *net.TCPConn) {
		transit := make(chan chunk, maxChunks)
		l.goroutines.Go(func() {
			defer close(transit)
			readChunks(ctx, transit, from)
			if l.Condition().cuts(dialler) {
				end()
			}
		})
		for c := range transit {
			if !l.awaitArrival(ctx, dialler, c.sent) || l.write(ctx, to, c.bytes) != nil {
				return
			}
		}
		_ = to.CloseWrite() // if it has ended, the other direction notices
	}
	var back sync.WaitGroup
	back.Go(func() { forward(near, far) })
	forward(far, near)
	back.Wait()
}

func readChunks(ctx context.Context, transit chan<- chunk, from *net.TCPConn) {
	buf := make([]byte, chunkBytes)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		select {
		case transit <- chunk{bytes.Clone(buf[:n]), time.Now()}:
		case <-ctx.Done():
			return
		}
	}
}

// awaitArrival waits until bytes that were sent at a time may arrive. It returns false if ctx ends first.
func (l *Link) awaitArrival(ctx context.Context, dialler string, sent time.Time) bool {
	for {
		var due <-chan time.Time
		c, changed := l.watch()
		if !c.cuts(dialler) {
			left := time.Until(sent.Add(c.Delay))
			if left <= 0 {
				return true
			}
			due = time.After(left)
		}
		select {
		case <-due:
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// write delivers bytes at the link's rate.
func (l *Link) write(ctx context.Context, to *net.TCPConn, b []byte) error {
	for len(b) > 0 {
		n := len(b)
		if rate := l.Condition().BytesPerSecond; rate > 0 {
			n = min(n, max(1, rate/burstsPerSecond))
			wait.For(ctx, time.Second/burstsPerSecond)
		}
		if _, err := to.Write(b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

package resp

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strconv"
	"time"

	"github.com/manykv/manykv/internal/host/publicca"
)

const (
	bufferSize = 64 << 10 // room for the longest line
	// maxElements and maxDepth bound arrays. A page of SCAN has about as many keys as requested.
	maxElements, maxDepth = 1 << 20, 3
)

// TooLarge stands for a string of that many bytes, which was skipped.
type TooLarge int64

// Conn is a client's connection to a Redis database. It is not safe for concurrent use.
type Conn struct {
	// ErrorsInArrays makes an error in an array an element of type Error, which the reply to EXEC needs. Otherwise it
	// is an error of the connection.
	ErrorsInArrays bool

	r         *bufio.Reader
	w         *bufio.Writer
	maxString int64  // in bytes
	room      int64  // bytes left for the strings of the current reply
	hangUp    func() // nil unless Dial has opened the connection
}

// NewConn returns a Conn on a connection whose deadlines the caller sets, and which the caller closes. Strings of more
// than maxString bytes are returned as TooLarge.
func NewConn(conn io.ReadWriter, maxString int64) *Conn {
	return &Conn{r: bufio.NewReaderSize(conn, bufferSize), w: bufio.NewWriterSize(conn, bufferSize), maxString: maxString}
}

// Dial connects to a Redis database. Strings of more than maxString bytes are returned as TooLarge. When
// ctx ends, the connection is closed.
func Dial(ctx context.Context, s Server, maxString int64) (c *Conn, err error) {
	if s.TLS != nil {
		if err := publicca.Trust(); err != nil {
			return nil, err
		}
	}
	d := &net.Dialer{Timeout: s.Timeout}
	conn, err := d.DialContext(ctx, "tcp", s.Addr)
	if err != nil {
		return nil, err
	}
	if s.TLS != nil {
		secure := tls.Client(conn, s.TLS)
		handshakeCtx, cancel := context.WithTimeout(ctx, s.Timeout)
		defer cancel()
		if err := secure.HandshakeContext(handshakeCtx); err != nil {
			_ = conn.Close()
			return nil, fmt.Errorf("TLS handshake: %w", err)
		}
		conn = secure
	}
	c = NewConn(&timeoutConn{conn, s.Timeout}, maxString)
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	c.hangUp = func() {
		stop()
		_ = conn.Close() // everything was read
	}
	if err := c.enter(s); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// enter authenticates and selects the database.
func (c *Conn) enter(s Server) error {
	var hello [][]string
	switch {
	case s.User != "":
		hello = append(hello, []string{"AUTH", s.User, s.Password})
	case s.Password != "":
		hello = append(hello, []string{"AUTH", s.Password})
	}
	if s.Database != 0 { // servers with a single database may reject the command
		hello = append(hello, []string{"SELECT", strconv.Itoa(s.Database)})
	}
	for _, command := range hello {
		if _, err := c.Do(command...); err != nil {
			return fmt.Errorf("%s: %w", command[0], err)
		}
	}
	return nil
}

// Close closes a connection that Dial has opened.
func (c *Conn) Close() {
	if c.hangUp != nil {
		c.hangUp()
	}
}

// timeoutConn is a connection whose reads and writes each have a timeout.
type timeoutConn struct {
	net.Conn
	timeout time.Duration
}

func (c *timeoutConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c *timeoutConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// Send queues a command. Receive returns any error of the connection.
func (c *Conn) Send(args ...string) {
	_, _ = c.w.Write(AppendCommand(c.w.AvailableBuffer(), args...))
}

// Receive sends the queued commands and returns the next reply: a string, an int64, []byte,
// TooLarge, []any, or nil. An error of type Error belongs to this command only.
func (c *Conn) Receive() (any, error) { return c.ReceiveWithin(math.MaxInt64) }

// ReceiveWithin is Receive for a reply whose strings may have that many bytes together. Those that do
// not fit are TooLarge.
func (c *Conn) ReceiveWithin(bytes int64) (any, error) {
	c.room = bytes
	if c.w.Buffered() > 0 {
		if err := c.w.Flush(); err != nil {
			return nil, err
		}
	}
	return c.answer(1)
}

// Do sends a command and returns its reply.
func (c *Conn) Do(args ...string) (any, error) {
	c.Send(args...)
	return c.Receive()
}

func (c *Conn) answer(depth int) (any, error) {
	line, err := c.line()
	if err != nil {
		return nil, err
	}
	if len(line) == 0 {
		return nil, invalidReply("got an empty line, want a reply")
	}
	kind, text := line[0], string(line[1:])
	switch kind {
	case '+':
		return text, nil
	case '-':
		return nil, Error(text)
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil, invalidReply("got %.40q, which is not a Redis reply", line)
	}
	switch {
	case kind == ':':
		return n, nil
	case n == -1 && (kind == '$' || kind == '*'):
		return nil, nil
	case kind == '$' && n >= 0:
		return c.bulk(n)
	case kind == '*' && n >= 0 && n <= maxElements && depth < maxDepth:
		return c.array(n, depth)
	default:
		return nil, invalidReply("got %.40q, which is not a reply to this command", line)
	}
}

// line reads a line without its end. The line is valid until the next read.
func (c *Conn) line() ([]byte, error) {
	line, err := c.r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return nil, invalidReply("got %.40q without an end of the line, which is not a Redis reply", line)
	}
	return bytes.TrimRight(line, "\r\n"), unexpected(err)
}

// bulk reads a string of n bytes. It allocates for the bytes that arrive, not for n.
func (c *Conn) bulk(n int64) (any, error) {
	var text bytes.Buffer
	to, fits := io.Writer(&text), n <= min(c.maxString, c.room)
	if !fits {
		to = io.Discard
	}
	if _, err := io.CopyN(to, c.r, n); err != nil {
		return nil, unexpected(err)
	}
	end := make([]byte, 2)
	if _, err := io.ReadFull(c.r, end); err != nil {
		return nil, unexpected(err)
	}
	if string(end) != "\r\n" {
		return nil, invalidReply("got %q after a string of %d bytes, want the end of the line", end, n)
	}
	if !fits {
		return TooLarge(n), nil
	}
	c.room -= n
	if n < bytes.MinRead { // the buffer is at least that large
		return append([]byte{}, text.Bytes()...), nil
	}
	return text.Bytes(), nil
}

func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (c *Conn) array(n int64, depth int) (any, error) {
	var all []any
	for range n {
		one, err := c.answer(depth + 1)
		if refusal, ok := errors.AsType[Error](err); ok && c.ErrorsInArrays {
			one, err = refusal, nil
		}
		if invalid, ok := errors.AsType[ProtocolError](err); ok {
			return nil, "in a list: " + invalid
		}
		if err != nil {
			return nil, errors.New("in a list: " + err.Error()) // not an Error, because the rest is not read
		}
		all = append(all, one)
	}
	return all, nil
}

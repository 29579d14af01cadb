package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// TLS on TCP cannot distinguish the end of a stream from the death of a process, cannot say why
// something ends, and loses sent data if a socket is closed too early. So the bytes of a stream are
// sent in chunks: 4 bytes with kind and length, then the data. Some kinds of chunks are the end
// signals that QUIC has.
type chunkKind byte

const (
	chunkData  chunkKind = 1 // bytes of the stream
	chunkEnd   chunkKind = 2 // no more bytes of the stream follow
	chunkReset chunkKind = 3 // the stream is reset: a code of 1 byte
	chunkClose chunkKind = 4 // the session is closed: a code of 1 byte, and the reason as text
	chunkLeft  chunkKind = 5 // after chunkEnd: the sender no longer reads either
	chunkAck   chunkKind = 6 // the dialler's bytes arrive (ack.go); it may follow chunkEnd
)

const (
	chunkHeader = 4
	// maxChunk limits the payload of a data chunk, maxControlChunk that of the others.
	maxChunk        = 1 << 20
	maxControlChunk = 1 << 10
	// maxRecord is the size of one TLS record.
	maxRecord = 16 << 10
	// firstRecord is how much of a chunk is copied behind its header, to share a record with it.
	// Copying more would take longer than another record.
	firstRecord = 1 << 10
	// reasonWait is how long the closing side waits for the other one to read the reason.
	reasonWait = 250 * time.Millisecond
)

var (
	errCut     = errors.New("the connection was cut")
	errStopped = errors.New("stream closed")
)

// tcpStream is one stream of a tcpSession, with its own TCP connection.
type tcpStream struct {
	t       *Transport
	session *tcpSession
	raw     *gatherConn
	tls     io.ReadWriter // on raw

	inEnded atomic.Pointer[error] // why no more bytes will arrive: io.EOF after chunkEnd

	reading wait.Mutex // held during a Read; guards the fields below
	head    [chunkHeader]byte
	got     int // bytes of head that have been read
	left    int // remaining bytes of the chunk

	writing  wait.Mutex // held during a Write; guards the fields below
	first    []byte     // the first record of a chunk
	outEnded error      // why nothing more can be sent

	acknowledged atomic.Bool // set once the other side has sent a chunkAck

	tentative atomic.Bool   // the other side may still refuse the stream, which must not end the session
	leaving   atomic.Bool   // the connection is being closed
	ends      atomic.Uint32 // endIn and endOut: the directions that have ended; with both, the connection is closed
}

const (
	endIn uint32 = 1 << iota
	endOut
)

// SetReadDeadline cannot extend a Read for which close waits.
func (s *tcpStream) SetReadDeadline(at time.Time) error {
	err := s.raw.SetReadDeadline(at)
	if s.leaving.Load() {
		return s.raw.SetReadDeadline(time.Now())
	}
	return err
}

// SetWriteDeadline cannot extend a Write for which close waits.
func (s *tcpStream) SetWriteDeadline(at time.Time) error {
	err := s.raw.SetWriteDeadline(at)
	if s.leaving.Load() {
		return s.raw.SetWriteDeadline(time.Now().Add(reasonWait))
	}
	return err
}

func (s *tcpStream) Read(b []byte) (int, error) {
	if ended := s.inEnded.Load(); ended != nil {
		return 0, *ended
	}
	s.reading.Lock()
	defer s.reading.Unlock()
	if s.leaving.Load() { // close interrupts a running Read through its deadline, which may have changed since
		return 0, s.failed(errStopped)
	}
	for s.left == 0 {
		if err := s.nextChunk(); err != nil {
			return 0, s.failed(err)
		}
		if ended := s.inEnded.Load(); ended != nil {
			return 0, *ended
		}
	}
	n, err := s.tls.Read(b[:min(len(b), s.left)])
	s.left -= n
	s.session.noteRead()
	if n == 0 && err != nil {
		return 0, s.failed(err)
	}
	return n, nil
}

// nextChunk reads the header of a data chunk, or the whole of any other chunk. The caller holds
// reading.
func (s *tcpStream) nextChunk() error {
	for s.got < chunkHeader { // a partial header is kept if the deadline passes
		n, err := s.tls.Read(s.head[s.got:])
		s.got += n
		if s.got < chunkHeader && err != nil {
			return err
		}
	}
	s.got = 0
	kind, length := chunkKind(s.head[0]), int(binary.BigEndian.Uint32(s.head[:])&0xffffff)
	switch {
	case kind == chunkAck && length == 0:
		s.acknowledged.Store(true)
		s.session.noteRead()
		return nil
	case s.inEnded.Load() != nil && kind < chunkClose, kind < chunkData || kind > chunkLeft:
		return badFrame("chunk of kind %d", kind)
	case kind == chunkData && 0 < length && length <= maxChunk:
		s.left = length
		return nil
	case kind == chunkEnd && length == 0:
		s.endInput(io.EOF)
		s.t.closers.run(s.awaitClose)
		return nil
	case kind == chunkLeft && length == 0 && s.inEnded.Load() != nil:
		s.half(endOut)
		return nil
	case kind < chunkReset || kind == chunkLeft || length == 0 || length > maxControlChunk:
		return badFrame("chunk of kind %d with %d bytes", kind, length)
	}
	payload := make([]byte, length)
	if _, err := io.ReadFull(s.tls, payload); err != nil {
		return noEOF(err)
	}
	if kind == chunkClose {
		return &endError{remote: true, code: endCode(payload[0]), reason: string(payload[1:])}
	}
	s.endInput(&resetError{resetCode(payload[0])})
	s.half(endOut)
	return nil
}

func (s *tcpStream) endInput(why error) {
	s.inEnded.Store(&why)
	s.half(endIn)
}

// awaitClose continues to read after the end of the stream, because acknowledgements and the reason
// why the session ends may arrive only here.
func (s *tcpStream) awaitClose() {
	s.reading.Lock()
	defer s.reading.Unlock()
	_ = s.raw.SetReadDeadline(time.Time{}) // this fails if the connection has ended, and so does the following read
	for !s.leaving.Load() {
		if err := s.nextChunk(); err != nil {
			_ = s.failed(err) // failed ends the session, and nobody waits for the error
			return
		}
	}
}

// failed converts an error of the connection for the caller. All errors end the session, except
// an exceeded deadline and those of a tentative stream.
func (s *tcpStream) failed(err error) error {
	switch {
	case s.session.ctx.Err() != nil:
	case s.leaving.Load():
		return errStopped
	case errors.Is(err, os.ErrDeadlineExceeded), s.tentative.Load():
		return err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		s.session.finish(errCut) // for a deliberate end, there would have been a chunk
	default:
		s.session.finish(err)
	}
	return context.Cause(s.session.ctx)
}

func (s *tcpStream) Write(b []byte) (written int, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	for len(b) > 0 {
		if s.outEnded == nil && s.leaving.Load() {
			s.outEnded = errStopped
		}
		if s.outEnded != nil {
			break
		}
		piece := b[:min(len(b), maxChunk)]
		s.outEnded = s.chunk(chunkData, piece)
		if s.outEnded != nil { // half of it may have been sent
			break
		}
		written += len(piece)
		b = b[len(piece):]
	}
	return written, s.unsent()
}

// unsent returns why nothing more can be sent. Unlike a failed Read it does not end the session,
// because the other side's reason for closing may still be readable. The caller holds writing.
func (s *tcpStream) unsent() error {
	if s.outEnded != nil && s.session.ctx.Err() != nil {
		return context.Cause(s.session.ctx)
	}
	return s.outEnded
}

// chunk writes one chunk with one system call. The caller holds writing.
func (s *tcpStream) chunk(kind chunkKind, body []byte) error {
	s.first = binary.BigEndian.AppendUint32(s.first[:0], uint32(kind)<<24|uint32(len(body)))
	n := min(len(body), firstRecord)
	s.first = append(s.first, body[:n]...)
	s.session.noteWrite() // first, because the reply may arrive before the write returns
	s.raw.gather()
	_, err := s.tls.Write(s.first)
	if err == nil && n < len(body) {
		_, err = s.tls.Write(body[n:])
		s.session.recordsWritten.Add(uint64(len(body) / maxRecord))
	}
	return errors.Join(err, s.raw.flush())
}

// Close ends what this side sends. If the session has ended, the session closes the connection
// instead: a stream that was cut off must not look complete.
func (s *tcpStream) Close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.session.ctx.Err() != nil {
		return s.unsent()
	}
	if s.outEnded == nil && !s.leaving.Load() {
		_ = s.raw.SetWriteDeadline(time.Now().Add(writeWait)) // fails if the connection has ended, as does the rest
		s.outEnded = s.chunk(chunkEnd, nil)
		if s.outEnded == nil {
			s.outEnded = errStopped
		}
	}
	s.half(endOut)
	if err := s.unsent(); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}

func (s *tcpStream) stopReading() { s.half(endIn) }

func (s *tcpStream) reset(code resetCode) { s.leave(chunkReset, byte(code)) }

// half records that one direction has ended, and closes the connection after the second.
func (s *tcpStream) half(end uint32) {
	if s.ends.Or(end)|end == endIn|endOut {
		s.leave(chunkLeft)
	}
}

// leave closes the connection after a final chunk, or without one if kind is 0. It does not wait
// for that.
func (s *tcpStream) leave(kind chunkKind, payload ...byte) {
	if s.leaving.Swap(true) {
		return
	}
	if !s.t.closers.run(func() { s.close(kind, payload) }) {
		_ = s.raw.Close() // the transport has already closed everything
		s.session.remove(s)
	}
}

// close sends the final chunk and waits until the other side has received everything, which it
// signals by also closing. If a socket is closed earlier, it is reset when something arrives, and
// data in transit is lost.
func (s *tcpStream) close(kind chunkKind, payload []byte) {
	// These calls fail if the connection has ended, and so does all that follows.
	_ = s.raw.SetReadDeadline(time.Now())
	_ = s.raw.SetWriteDeadline(time.Now().Add(reasonWait))
	s.writing.Lock()
	if kind != 0 && (s.outEnded == nil || errors.Is(s.outEnded, errStopped)) {
		_ = s.chunk(kind, payload)
	}
	s.writing.Unlock()
	_ = s.raw.CloseWrite()
	s.reading.Lock()
	s.drain()
	s.reading.Unlock()
	_ = s.raw.Close()
	s.session.remove(s)
}

// drain discards incoming data until the other side has closed, or there is nothing left to wait
// for.
func (s *tcpStream) drain() {
	longest := time.Now().Add(bulkWait)
	for {
		_ = s.raw.SetReadDeadline(time.Now().Add(reasonWait)) // this fails if the connection has ended, and so does Copy
		_, err := io.Copy(io.Discard, s.raw.Conn)
		if !errors.Is(err, os.ErrDeadlineExceeded) || s.session.ctx.Err() != nil || unacknowledged(s.raw.Conn) == 0 || time.Now().After(longest) {
			return
		}
	}
}

// gatherConn is the TCP connection below a TLS connection. crypto/tls writes each record of 16 KiB
// separately; gatherConn sends the records of one chunk together.
type gatherConn struct {
	net.Conn
	activity
	target string // the address that we dialled; "" if we accepted the connection

	mu   sync.Mutex
	held *[]byte // the records between gather and flush; otherwise nil
}

var gathered = sync.Pool{New: func() any {
	b := make([]byte, 0, writeBytes+4<<10)
	return &b
}}

func (c *gatherConn) gather() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = gathered.Get().(*[]byte)
}

func (c *gatherConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held == nil {
		return c.Conn.Write(b)
	}
	*c.held = append(*c.held, b...)
	return len(b), nil
}

func (c *gatherConn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wroteLast.Store(true) // first, because the reply may arrive before the write returns
	_, err := c.Conn.Write(*c.held)
	if cap(*c.held) <= 2*writeBytes {
		*c.held = (*c.held)[:0]
		gathered.Put(c.held)
	}
	c.held = nil
	return err
}

func (c *gatherConn) CloseWrite() error {
	tcp, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok {
		return fmt.Errorf("%T is not TCP", c.Conn)
	}
	return tcp.CloseWrite()
}

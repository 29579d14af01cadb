package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// Carrier is the protocol that carries data between processes.
type Carrier string

// The carriers.
const (
	// CarrierAuto uses TCP, which takes half the CPU time, and QUIC where TCP is blocked.
	CarrierAuto Carrier = "auto"
	CarrierTCP  Carrier = "tcp"  // dials TCP only
	CarrierQUIC Carrier = "quic" // dials QUIC only, and opens no TCP port
)

// ParseCarrier parses a carrier; "" is CarrierAuto.
func ParseCarrier(text string) (Carrier, error) {
	switch c := Carrier(text); c {
	case "":
		return CarrierAuto, nil
	case CarrierAuto, CarrierTCP, CarrierQUIC:
		return c, nil
	default:
		return "", fmt.Errorf("carrier %q, want %s, %s or %s", text, CarrierAuto, CarrierTCP, CarrierQUIC)
	}
}

// session is an authenticated connection to a process. It consists of streams, which all end with
// it.
type session interface {
	// Context returns a context that ends with the session; its cause says why.
	Context() context.Context
	TLS() tls.ConnectionState
	LocalAddr() net.Addr
	RemoteAddr() net.Addr
	carrier() Carrier
	packets() PacketCounts
	minRoundTrip() time.Duration
	openStream(ctx context.Context) (stream, error)
	acceptStream() (stream, error)
	// end closes the session and tells the other side why. Only the first call's reason counts.
	end(code endCode, reason string)
	// responds checks whether the other side can still be reached at the same address.
	responds(ctx context.Context) bool
}

// stream is one of a session's streams, with ordered bytes in both directions. Close only ends what
// this side sends.
type stream interface {
	io.ReadWriteCloser
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
	// stopReading discards what the other side still sends.
	stopReading()
	// reset ends both directions at once, and tells the other side why.
	reset(code resetCode)
}

// endCode tells the other side why a session ended.
type endCode uint64

const (
	codeClosed    endCode = 0
	codeForgotten endCode = 1 // the dialler has another address for this peer
	codeBadFrame  endCode = 2
	codeStalled   endCode = 3 // the other side does not read
)

// resetCode tells the other side why a stream was reset.
type resetCode uint64

const (
	resetPlain    resetCode = 0
	resetUnwanted resetCode = 1 // this node accepts no bulk streams, or is shutting down
	resetTooMany  resetCode = 2 // maxBulkStreams are open
)

// resetError is returned by reads of a stream that the other side has reset.
type resetError struct{ code resetCode }

func (e *resetError) Error() string { return fmt.Sprintf("stream reset with code %d", e.code) }

// streamConn adapts a stream to net.Conn.
type streamConn struct {
	stream
	session session
}

func (c *streamConn) LocalAddr() net.Addr  { return c.session.LocalAddr() }
func (c *streamConn) RemoteAddr() net.Addr { return c.session.RemoteAddr() }

func (c *streamConn) SetDeadline(at time.Time) error {
	return errors.Join(c.SetReadDeadline(at), c.SetWriteDeadline(at))
}

// Close ends both directions. A pending write fails.
func (c *streamConn) Close() error {
	c.stopReading()
	// Both calls fail only if the stream has ended, and then there is nothing left to end.
	_ = c.SetWriteDeadline(time.Now())
	_ = c.stream.Close()
	return nil
}

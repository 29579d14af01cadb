package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"sync"

	"github.com/quic-go/quic-go"
)

// quicSession is a QUIC connection.
type quicSession struct{ *quic.Conn }

func (t *Transport) dialQUIC(ctx context.Context, target string, config *tls.Config) (session, error) {
	addr, err := t.lookup(ctx, target)
	if err != nil {
		return nil, err
	}
	conn, err := t.socket.Load().quic.Dial(ctx, addr, config, dialConfig())
	if err != nil {
		return nil, err
	}
	return quicSession{conn}, nil
}

func (s quicSession) carrier() Carrier         { return CarrierQUIC }
func (s quicSession) TLS() tls.ConnectionState { return s.ConnectionState().TLS }

func (s quicSession) openStream(ctx context.Context) (stream, error) {
	opened, err := s.OpenStreamSync(ctx)
	if err != nil {
		return nil, err
	}
	return &quicStream{Stream: opened}, nil
}

func (s quicSession) acceptStream() (stream, error) {
	opened, err := s.AcceptStream(s.Context())
	if err != nil {
		return nil, err
	}
	return &quicStream{Stream: opened}, nil
}

func (s quicSession) end(code endCode, reason string) {
	// CloseWithError of this version of quic-go never returns an error.
	_ = s.CloseWithError(quic.ApplicationErrorCode(code), reason)
}

// responds waits for a packet: keepAlive makes the other side send one.
func (s quicSession) responds(ctx context.Context) bool {
	before := s.ConnectionStats().PacketsReceived
	select {
	case <-ctx.Done():
	case <-s.Context().Done():
	}
	return s.ConnectionStats().PacketsReceived > before
}

// quicStream is one stream of a QUIC connection.
type quicStream struct {
	*quic.Stream
	writing sync.Mutex // quic-go does not allow closing a stream during a write
}

func (s *quicStream) Read(b []byte) (int, error) {
	n, err := s.Stream.Read(b)
	if reset, ok := errors.AsType[*quic.StreamError](err); ok && reset.Remote {
		err = &resetError{resetCode(reset.ErrorCode)}
	}
	return n, err
}

func (s *quicStream) Write(b []byte) (int, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.Stream.Write(b)
}

func (s *quicStream) Close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.Stream.Close()
}

func (s *quicStream) stopReading() { s.CancelRead(0) }

func (s *quicStream) reset(code resetCode) {
	s.CancelWrite(quic.StreamErrorCode(code))
	s.CancelRead(quic.StreamErrorCode(code))
}

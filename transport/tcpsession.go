package transport

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/transport/certs"
)

// Keep-alives. The side that dialled sends them; the other side answers them, and sends its own
// only if none arrive. Both notice a dead host within seconds.
var (
	dialledKeepAlive  = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 2}
	acceptedKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 2}
)

// sessionID is chosen by the dialler of a session. Each of the session's TCP connections begins
// with it.
type sessionID [16]byte

const (
	// prefaceBytes is the size of the preface: 'm' 'k' 't', the version of the chunks, the session
	// ID, and the port at which the dialler accepts connections, or 0 if it accepts none.
	prefaceBytes = 4 + 16 + 2
	chunkVersion = 1
	// maxTCPStreams limits the streams of one session: all that the other side may have open, and
	// as many gossip streams.
	maxTCPStreams = 2 * (maxRequestStreams + int(queueCount) + maxBulkStreams)
)

func (id sessionID) preface(port uint16) []byte {
	return binary.BigEndian.AppendUint16(append([]byte{'m', 'k', 't', chunkVersion}, id[:]...), port)
}

// endError is one side's reason for ending a session.
type endError struct {
	remote bool
	code   endCode
	reason string
}

func (e *endError) Error() string {
	if e.remote {
		return fmt.Sprintf("ended by the other side: %s (%d)", e.reason, e.code)
	}
	return fmt.Sprintf("ended: %s (%d)", e.reason, e.code)
}

// tcpSession is a session in which every stream has its own TCP connection, so that none waits for
// another. If one of them ends without a final chunk, the whole session ends.
type tcpSession struct {
	t      *Transport
	id     sessionID
	state  tls.ConnectionState // TLS state of the first connection
	peer   certs.Identity
	local  net.Addr
	remote netip.AddrPort // the address at which the other side accepts connections, if it does

	name     string          // the node that we dialled; "": any node
	target   string          // the address that we dialled
	incoming chan *tcpStream // nil if we dialled
	onEnd    func()          // may be nil

	ctx    context.Context // ends with the session
	cancel context.CancelCauseFunc

	heard          atomic.Uint64 // counts reads
	began          time.Time
	unanswered     atomic.Int64  // the first write since the last read, in nanoseconds after began; 0: none
	recordsWritten atomic.Uint64 // counts full TLS records since watchTraffic last looked

	mu      sync.Mutex
	streams map[*tcpStream]struct{}
	unused  *tcpStream // the first connection, until a stream is opened on it
}

func (t *Transport) newTCPSession(id sessionID, state tls.ConnectionState, conn *gatherConn) (*tcpSession, error) {
	peer, err := certs.Identify(state.PeerCertificates)
	if err != nil {
		return nil, err
	}
	addr := conn.target // a connection from Config.Dial may report the address of a proxy
	if addr == "" {
		addr = conn.RemoteAddr().String()
	}
	remote, _ := netip.ParseAddrPort(addr) // unknown if Config.Dial has resolved a host name
	s := &tcpSession{
		t: t, id: id, state: state, peer: peer, local: conn.LocalAddr(), remote: remote, target: conn.target,
		streams: make(map[*tcpStream]struct{}), began: time.Now(),
	}
	if t.cfg.Accept {
		s.local = t.Addr()
	}
	s.start()
	return s, nil
}

func (s *tcpSession) start() { s.ctx, s.cancel = context.WithCancelCause(context.Background()) }

func (s *tcpSession) Context() context.Context { return s.ctx }
func (s *tcpSession) TLS() tls.ConnectionState { return s.state }
func (s *tcpSession) LocalAddr() net.Addr      { return s.local }
func (s *tcpSession) RemoteAddr() net.Addr     { return net.TCPAddrFromAddrPort(s.remote) }
func (s *tcpSession) carrier() Carrier         { return CarrierTCP }

// end closes the session and tells the other side why, on every stream. It does not wait for that.
func (s *tcpSession) end(code endCode, reason string) {
	s.finish(&endError{code: code, reason: reason})
}

// finish ends the session.
func (s *tcpSession) finish(cause error) {
	s.mu.Lock()
	if s.ctx.Err() != nil {
		s.mu.Unlock()
		return
	}
	s.cancel(cause)
	streams := slices.Collect(maps.Keys(s.streams))
	s.mu.Unlock()
	var kind chunkKind
	var payload []byte
	if end, ok := errors.AsType[*endError](cause); ok && !end.remote {
		kind, payload = chunkClose, append([]byte{byte(end.code)}, end.reason...)
		payload = payload[:min(len(payload), maxControlChunk)]
	}
	for _, stream := range streams {
		stream.leave(kind, payload...)
	}
	if s.onEnd != nil {
		s.onEnd()
	}
}

// add makes a connection one of the session's streams.
func (s *tcpSession) add(raw *gatherConn, conn *tls.Conn) (*tcpStream, error) {
	stream := &tcpStream{t: s.t, session: s, raw: raw, tls: conn}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil, context.Cause(s.ctx)
	}
	if len(s.streams) >= maxTCPStreams {
		return nil, fmt.Errorf("%d streams are open, the maximum", maxTCPStreams)
	}
	s.streams[stream] = struct{}{}
	return stream, nil
}

// remove removes a stream whose connection is closed. An incoming session ends with its last
// stream; the other side may open it again.
func (s *tcpSession) remove(stream *tcpStream) {
	s.mu.Lock()
	delete(s.streams, stream)
	last := len(s.streams) == 0 && s.incoming != nil
	s.mu.Unlock()
	if last {
		s.finish(errors.New("all streams have ended"))
	}
}

func (s *tcpSession) acceptStream() (stream, error) {
	select {
	case stream := <-s.incoming:
		return stream, nil
	case <-s.ctx.Done():
		return nil, context.Cause(s.ctx)
	}
}

// openTCPSession opens a session with the node of the given name on its first connection. "" stands
// for any node.
func (t *Transport) openTCPSession(ctx context.Context, raw *gatherConn, config *tls.Config, name string) (session, error) {
	var id sessionID
	rand.Read(id[:]) // never fails: it crashes the program instead
	conn, err := handshake(ctx, raw, config)
	if err != nil {
		return nil, err
	}
	s, err := t.newTCPSession(id, conn.ConnectionState(), raw)
	if err == nil {
		s.name = name
		s.unused, err = s.begin(ctx, raw, conn)
	}
	if err != nil {
		_ = raw.Close() // nothing was sent on it
		return nil, err
	}
	return s, nil
}

// begin tells the other side to which session a connection belongs.
func (s *tcpSession) begin(ctx context.Context, raw *gatherConn, conn *tls.Conn) (*tcpStream, error) {
	if until, ok := ctx.Deadline(); ok {
		if err := raw.SetWriteDeadline(until); err != nil {
			return nil, err
		}
	}
	var port uint16
	if s.t.cfg.Accept {
		port = uint16(s.t.Addr().Port)
	}
	if _, err := conn.Write(s.id.preface(port)); err != nil {
		return nil, err
	}
	if err := raw.SetDeadline(time.Time{}); err != nil {
		return nil, err
	}
	return s.add(raw, conn)
}

// errElsewhere means that something between us and the node, such as a load balancer, connects us
// to a different node each time.
var errElsewhere = errors.New("another node answers at the same address")

func (s *tcpSession) openStream(ctx context.Context) (stream, error) {
	s.mu.Lock()
	first := s.unused
	s.unused = nil
	s.mu.Unlock()
	if first != nil {
		return first, nil
	}
	if s.ctx.Err() != nil {
		return nil, context.Cause(s.ctx)
	}
	raw, conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	peer, err := certs.Identify(conn.ConnectionState().PeerCertificates)
	if err == nil && peer != s.peer {
		err = errElsewhere
	}
	var opened *tcpStream
	if err == nil {
		opened, err = s.begin(ctx, raw, conn)
	}
	if err != nil {
		_ = raw.Close() // nothing was sent on it
		return nil, err
	}
	return opened, nil
}

// connect opens another connection with our current credentials: sessions outlive the credentials
// with which they began.
func (s *tcpSession) connect(ctx context.Context) (*gatherConn, *tls.Conn, error) {
	creds := s.t.certs.Current().ForPeer(s.state.PeerCertificates)
	for {
		raw, conn, err := s.t.connectTLS(ctx, s.target, creds.ClientTLS(s.protocols(), s.name))
		if err == nil || identityError(err, creds) == nil || ctx.Err() != nil {
			return raw, conn, err
		}
		creds = s.t.alternative(creds, err)
		if creds == nil {
			return nil, nil, err
		}
	}
}

// protocols returns the protocol of all connections in the session.
func (s *tcpSession) protocols() []string { return []string{s.state.NegotiatedProtocol} }

// responds opens another connection: a process that is gone does not answer. A process whose
// certificate we do not trust yet is alive.
func (s *tcpSession) responds(ctx context.Context) bool {
	config := s.t.certs.Current().ForPeer(s.state.PeerCertificates).ClientTLS(append(s.protocols(), protoProbe), s.name)
	config.VerifyConnection = nil
	raw, conn, err := s.t.connectTLS(ctx, s.target, config)
	if err != nil {
		return false
	}
	defer func() { _ = raw.Close() }() // nothing was sent on it
	peer, err := certs.Identify(conn.ConnectionState().PeerCertificates)
	return err == nil && peer == s.peer
}

// connectTLS opens a connection and does the TLS handshake.
func (t *Transport) connectTLS(ctx context.Context, addr string, config *tls.Config) (*gatherConn, *tls.Conn, error) {
	raw, err := t.connectTCP(ctx, addr)
	if err != nil {
		return nil, nil, err
	}
	conn, err := handshake(ctx, raw, config)
	return raw, conn, err
}

// connectTCP opens every outgoing TCP connection.
func (t *Transport) connectTCP(ctx context.Context, addr string) (*gatherConn, error) {
	dialler := net.Dialer{KeepAliveConfig: dialledKeepAlive}
	if t.cfg.Accept && !t.Addr().IP.IsUnspecified() {
		dialler.LocalAddr = &net.TCPAddr{IP: t.Addr().IP} // the address that others know
	}
	dial := dialler.DialContext
	if t.cfg.Dial != nil {
		dial = t.cfg.Dial
	}
	dialled, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	limitSilence(dialled, idleWait)
	return &gatherConn{Conn: dialled, target: addr}, nil
}

// handshake does the dialler's side of the TLS handshake. If that fails, it closes raw.
func handshake(ctx context.Context, raw *gatherConn, config *tls.Config) (_ *tls.Conn, err error) {
	limited := &limitedConn{Conn: raw}
	defer limited.stopLimiting()
	if needsPermits(config.NextProtos) {
		err = limited.continueLimiting(ctx)
	}
	config = config.Clone()
	config.NextProtos = append(slices.Clip(config.NextProtos), protoAcks)
	conn := tls.Client(limited, config)
	if err == nil {
		err = conn.HandshakeContext(ctx)
	}
	if err != nil {
		_ = raw.Close() // the handshake has failed
		if alert, ok := alertOf(err); ok && alert == alertNoApplicationProtocol {
			err = certs.ErrOtherProgram // if it is a node of another version, the attempt with QUIC says so
		}
		return nil, err
	}
	return conn, nil
}

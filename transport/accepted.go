package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/manykv/manykv/transport/certs"
)

// acceptedConn is a connection that a peer opened. It lives as long as its accept loop runs.
type acceptedConn struct {
	t            *Transport
	session      session
	peer         certs.Identity
	certificate  *x509.Certificate // the one with that identity
	node         bool              // speaks the peer protocol
	identified   atomic.Bool       // set once other goroutines may read peer
	cluster      atomic.Uint64     // the dialler's cluster; 0 if it has named none
	calls, polls allowance

	mu       sync.Mutex
	opened   [streamBulk + 1]int // by kind: all long-lived streams so far, and bulk streams that are open
	servers  []*requestServer
	draining bool // accept no more streams
}

// watchHandshake counts connections from the beginning of their handshake, and logs handshakes that
// failed because of a certificate: the listener returns only successful ones.
func (t *Transport) watchHandshake(ctx context.Context, info *quic.ClientInfo) (context.Context, error) {
	if !t.countAccepted() {
		return nil, errTooMany
	}
	// This runs in the server's goroutine, which Close ends before it waits for Transport.goroutines.
	t.goroutines.Add(1)
	context.AfterFunc(ctx, func() {
		defer t.goroutines.Done()
		t.stats.accepted.Add(-1)
		t.noteHandshake(info, context.Cause(ctx))
	})
	return ctx, nil
}

func (t *Transport) noteHandshake(info *quic.ClientInfo, reason error) {
	if failure, ok := errors.AsType[*quic.TransportError](reason); ok && failure.ErrorCode.IsCryptoError() &&
		!errors.Is(reason, context.DeadlineExceeded) { // a time-out means that it waited too long for a permit
		t.noteRefusal(info.RemoteAddr, reason)
	}
}

// noteRefusal counts and logs a handshake that ended because of a certificate.
func (t *Transport) noteRefusal(from net.Addr, reason error) {
	t.stats.refusedPeers.Add(1)
	what := "refused a connection"
	if _, remote := alertOf(reason); remote {
		what = "connection refused by peer"
	}
	if t.warnOfRefusal(what, "from", from.String(), "reason", reason) {
		t.certs.CheckSoon() // a new certificate or CA may exist that would have helped
	}
}

func (t *Transport) acceptConns(listener *quic.Listener) {
	for {
		qc, err := listener.Accept(t.ctx)
		if err != nil {
			return // after Close or a failure of the socket: see keepSocket
		}
		t.goroutines.Go(func() { t.serveConn(quicSession{qc}) })
	}
}

func (t *Transport) serveConn(s session) {
	state := s.TLS()
	a := &acceptedConn{t: t, session: s, node: peerVersion(state.NegotiatedProtocol) > 0}
	a.setAllowances()
	if !a.node && t.refusesClient() {
		s.end(codeClosed, t.clients.refusal.Error())
		return
	}
	if !t.keep(a) {
		s.end(codeClosed, "closed")
		return
	}
	defer t.drop(a)
	if t.outdated(s) {
		s.end(codeClosed, outdatedReason)
		return
	}
	// The handshake has verified the peer, but a CA may have been removed since. This second check follows
	// keep, so that dropUntrusted finds the connection if a CA is removed later.
	var err error
	if a.peer, err = verifyCaller(t.certs.Current(), state); err != nil {
		s.end(codeBadFrame, err.Error()) // its CA was removed since the handshake
		return
	}
	a.certificate = state.PeerCertificates[0]
	a.identified.Store(true)
	if a.node {
		t.recheckConnections(a)
	}
	for {
		// This fails when the session ends, which also ends every stream.
		stream, err := s.acceptStream()
		if err != nil {
			break
		}
		t.goroutines.Go(func() { a.serve(stream) })
	}
	<-s.Context().Done()
	for _, server := range a.refuseStreams() {
		server.out.close(context.Cause(s.Context()))
	}
}

func (t *Transport) keep(a *acceptedConn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.accepted[a] = struct{}{}
	return true
}

func (t *Transport) drop(a *acceptedConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.accepted, a)
	if t.callers[a.peer.Name] == a {
		delete(t.callers, a.peer.Name)
	}
}

// serve reads one stream until it ends. A protocol error ends the whole connection.
func (a *acceptedConn) serve(s stream) {
	err := a.serveKind(s)
	if !errors.Is(err, errBadFrame) {
		return
	}
	a.t.stats.badStreams.Add(1)
	a.t.warnOfRefusal("connection closed", "peer", a.peer.String(), "reason", err)
	a.end(codeBadFrame, err.Error())
}

func (a *acceptedConn) serveKind(s stream) error {
	kind, cluster, err := a.readHello(s)
	if err != nil {
		return err
	}
	if kind != streamRequests && !a.node {
		return badFrame("%s %q opens a stream that only nodes may", a.peer.Role, a.peer.Name)
	}
	if !a.admitCluster(s, kind, cluster) {
		return nil
	}
	switch kind {
	case streamRequests:
		acknowledge(s)
		return a.serveRequests(s)
	case streamControl, streamData:
		if _, ok := a.addStream(kind, 1, nil); !ok {
			return badFrame("second stream of kind %d", kind)
		}
		acknowledge(s)
		return a.serveOneWay(s)
	case streamBulk:
		a.serveBulk(s)
	default:
		a.offerGossip(s)
	}
	return nil
}

func (a *acceptedConn) readHello(s stream) (kind streamKind, cluster uint64, err error) {
	if err := s.SetReadDeadline(time.Now().Add(proveWait)); err != nil {
		return 0, 0, err
	}
	var hello [helloBytes]byte
	if _, err := io.ReadFull(s, hello[:]); err != nil {
		return 0, 0, badFrame("no hello: %w", err)
	}
	if kind, err = parseHello(hello); err != nil {
		return 0, 0, badFrame("%w", err)
	}
	if cluster, err = readCluster(s); err != nil {
		return 0, 0, badFrame("no cluster ID: %w", err)
	}
	return kind, cluster, s.SetReadDeadline(time.Time{})
}

// addStream counts a new stream, unless limit streams of its kind are open. It stores the server of a request
// stream, so that drain can end it. draining reports that drain has already begun.
func (a *acceptedConn) addStream(kind streamKind, limit int, server *requestServer) (draining, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.opened[kind] >= limit {
		return a.draining, false
	}
	a.opened[kind]++
	if server != nil {
		a.servers = append(a.servers, server)
	}
	return a.draining, true
}

// refuseStreams refuses new streams from now on, and returns the servers of the request streams.
func (a *acceptedConn) refuseStreams() []*requestServer {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.draining = true
	return a.servers
}

// serveOneWay delivers one-way messages in order.
func (a *acceptedConn) serveOneWay(s stream) error {
	if err := s.Close(); err != nil { // one-way messages have no answers
		return err
	}
	limit := a.t.cfg.MaxMessageBytes
	in := newFrameReader(s, &a.t.stats, func(h header) (bool, error) {
		if int64(h.total) > int64(limit) {
			return false, badFrame("one-way message of %d bytes, want at most %d", h.total, limit)
		}
		return a.t.cfg.Receive != nil, nil
	}, frameOneWay)
	in.oneAtATime = true
	for {
		h, msg, err := in.next()
		if err != nil {
			return err
		}
		if h.kind == frameOneWay {
			a.t.cfg.Receive(a.peer, msg)
		}
	}
}

// drain ends the streams after the queued answers and waits until the caller has read them, which
// it signals by ending the connection, or until ctx ends.
func (a *acceptedConn) drain(ctx context.Context) {
	servers := a.refuseStreams()
	for _, s := range servers {
		s.out.finish()
	}
	if len(servers) > 0 { // a connection that only has bulk streams has no answers to wait for
		select {
		case <-a.session.Context().Done():
		case <-ctx.Done():
		}
	}
	a.end(codeClosed, "closed")
}

func (a *acceptedConn) end(code endCode, reason string) { a.session.end(code, reason) }

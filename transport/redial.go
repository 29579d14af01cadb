package transport

import (
	"context"
	"errors"
	"net"
	"time"
)

// dial starts the dialling goroutine unless it runs. Caller holds mu.
func (l *link) dial() {
	if l.dialing || l.ctx.Err() != nil {
		return
	}
	l.dialing = l.t.goUnlessClosed(l.run)
}

// run dials until there is a connection, nobody wants one any more, or the peer's identity is refused.
func (l *link) run() {
	timer := time.NewTimer(l.nextDelay())
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-l.ctx.Done():
		}
		if !l.begin() {
			return
		}
		l.t.stats.dials.Add(1)
		ctx, end := context.WithCancel(l.ctx)
		conn, err := l.t.dial(ctx, l, l.tries-1, l.attemptTimeout(end)) // the resolver's first address first
		end()
		if l.attemptEnded(conn, err) {
			_ = l.dropIfUntrusted() // our CAs may have changed since the handshake, when dropUntrusted did not see this connection
			return
		}
		timer.Reset(l.nextDelay())
	}
}

// attemptTimeout returns how long the next attempt may take: twice as long as the last one if that had too little time. end ends it.
func (l *link) attemptTimeout(end context.CancelFunc) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endAttempt = end
	if l.slow {
		l.attempt = min(2*l.attempt, maxDialWait)
	} else {
		l.attempt = dialWait
	}
	l.slow = false
	return l.attempt
}

// restartAttempt ends an attempt under way, which does not know an address that the peer has called from since.
func (l *link) restartAttempt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.endAttempt != nil {
		l.endAttempt()
	}
}

// noteSlow gives the next attempt more time if this one ended because its time was up. It is for attempts that have
// reached the peer's machine, or for which this process was too busy.
func (l *link) noteSlow(attempt context.Context) {
	if errors.Is(attempt.Err(), context.DeadlineExceeded) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.slow = true
	}
}

// unreached reports whether no TCP connection was made.
func unreached(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

func (l *link) nextDelay() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Until(l.next)
}

// begin reports whether another attempt is wanted.
func (l *link) begin() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil || (l.waiting == 0 && !l.wanted) {
		l.dialing = false
		return false
	}
	l.wanted = false
	l.refusal = nil
	l.tries++
	return true
}

// attemptEnded records how an attempt ended and reports whether dialling ends with it.
func (l *link) attemptEnded(conn *outboundConn, err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.backoff = min(max(2*l.backoff, firstBackoff), lastBackoff)
	l.next = time.Now().Add(l.backoff)
	if err == nil {
		// The pause is kept until the connection has lasted (see lost): one that ends at once is a failure, too.
		l.conn, l.failure, l.dialing = conn, nil, false
		l.byTCP, l.absent = conn.session.carrier() == CarrierTCP, time.Time{}
		switch { // changed meanwhile, when nobody saw this connection
		case l.ctx.Err() != nil:
			conn.end(codeForgotten, "address changed")
		case l.t.outdated(conn.session):
			conn.end(codeClosed, outdatedReason)
		}
		l.wake()
		return true
	}
	l.t.stats.dialFailures.Add(1)
	l.failure = err
	if !errors.Is(err, ErrIdentity) {
		l.markAbsent()
		return false
	}
	// New callers get the same error for a moment, so that not each of them costs both sides a handshake.
	l.refusal = err
	l.next = time.Now().Add(lastBackoff)
	l.dialing = false
	l.wake()
	return true
}

// wake makes callers in get check again. Caller holds mu.
func (l *link) wake() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// lost records that a connection ended. If it had lasted, the next attempt is made without a pause.
func (l *link) lost(conn *outboundConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != conn {
		return
	}
	l.conn = nil
	l.markAbsent()
	if time.Since(conn.since) >= lastBackoff {
		l.backoff, l.next = 0, time.Time{}
	}
}

// draining records that the other side of a connection takes no more calls.
func (l *link) draining(conn *outboundConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == conn {
		l.markAbsent()
	}
}

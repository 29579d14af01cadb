package transport

import (
	"context"
	"errors"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// dial starts the dialling goroutine unless it runs. Caller holds mu.
func (l *link) dial() {
	if l.dialing || l.ctx.Err() != nil {
		return
	}
	l.wanted = true // the first attempt also serves later callers, even if this one leaves before it begins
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
		if !l.t.cfg.Accept {
			l.queue()
		}
		ctx, end := context.WithCancel(l.ctx)
		next := l.begin(end)
		if next == nil {
			end()
			return
		}
		l.t.stats.dials.Add(1)
		conn, err := next.run(ctx)
		end()
		if l.attemptEnded(conn, err) {
			// A CA may have been removed during the handshake, when dropUntrusted could not see this connection.
			_ = l.dropIfUntrusted()
			return
		}
		timer.Reset(l.nextDelay())
	}
}

// queue makes a client's attempt wait behind the other new handshakes of the process, or until the link is closed.
// A client tries one address after another while it has no connection, but needs only one of them. So these links
// queue one at a time, and most are no longer wanted when their turn comes.
func (l *link) queue() {
	if l.name == "" {
		select {
		case l.t.queuedAddr <- struct{}{}:
			defer func() { <-l.t.queuedAddr }()
		case <-l.ctx.Done():
			return
		}
	}
	l.mu.Lock()
	wanted := l.isWanted()
	l.mu.Unlock()
	if wanted {
		_ = queueHandshake(l.ctx) // begin notices that the link is closed
	}
}

// isWanted reports whether anybody needs another attempt. The caller holds mu.
func (l *link) isWanted() bool {
	abandoned := l.name == "" && time.Since(l.used) > absentFor // its callers have found another address
	return l.ctx.Err() == nil && (l.waiting > 0 || l.wanted && !abandoned)
}

// restartAttempt ends an attempt under way, which does not know an address that the peer has called from since.
func (l *link) restartAttempt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.endAttempt != nil {
		l.endAttempt()
	}
}

// noteFailure records why there is no connection yet, for callers that stop waiting before the attempt ends.
func (l *link) noteFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure = err
}

func (l *link) nextDelay() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Until(l.next)
}

// begin returns the next attempt, or nil if none is wanted. end ends it.
func (l *link) begin(end context.CancelFunc) *attempt {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isWanted() {
		l.dialing = false
		return nil
	}
	l.wanted = false
	l.refusal = nil
	l.endAttempt = end
	l.tries++
	return &attempt{link: l, number: l.tries - 1} // from 0, so that the first attempt uses the resolver's first address
}

// attemptEnded records how an attempt ended and reports whether dialling ends with it.
func (l *link) attemptEnded(conn *dialledConn, err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = time.Now().Add(wait.Jitter(l.backoff.Next(firstBackoff, lastBackoff)))
	if err == nil {
		// The pause is kept until the connection has lasted (see lost): one that ends at once is a failure, too.
		l.conn = conn
		l.failure = nil
		l.dialing = false
		l.byTCP, l.absent = conn.session.carrier() == CarrierTCP, time.Time{}
		l.fallback = fallback{needed: !l.byTCP}
		// The link may have been closed, or the required version or the cluster changed, during the attempt. Whoever did
		// that could not see this connection yet.
		switch {
		case l.ctx.Err() != nil:
			conn.end(codeForgotten, "address changed")
		case l.t.outdated(conn.session):
			conn.end(codeClosed, outdatedReason)
		default:
			l.dropIfForeign()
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
func (l *link) lost(conn *dialledConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != conn {
		return
	}
	l.conn = nil
	l.markAbsent()
	if time.Since(conn.since) >= lastBackoff {
		l.backoff, l.next = wait.Backoff{}, time.Time{}
	}
}

// draining records that the other side of a connection takes no more requests.
func (l *link) draining(conn *dialledConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == conn {
		l.markAbsent()
	}
}

package transport

import (
	"context"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// proofWait is how long a connection may stay silent if its peer may have moved: a living peer
	// answers keep-alives within that time.
	proofWait = keepAlive + 200*time.Millisecond
	// trafficTick is how long a peer may be silent on TCP while requests wait for it before it is
	// probed. It then has the rest of idleWait to respond.
	trafficTick = time.Second
	// pingAfter is how long it may be silent before it is pinged. An answer saves the probe, which
	// costs a handshake. No answer proves nothing: a ping may be stuck behind a large request.
	pingAfter = trafficTick / 4
	// ownLag is how late this process may notice a deadline before it counts as overloaded.
	ownLag = 100 * time.Millisecond
)

// methodPing is reserved for requests that the transport answers itself. Released versions refuse it,
// which also proves that they are alive.
const methodPing byte = 255

// noticedLate reports whether this process has overslept the deadline of ctx. Then a failure says
// little about the peer. Giving up on it would also make matters worse: a new connection takes several
// handshakes, which delay the other connections until those are given up, too.
func noticedLate(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Since(deadline) > ownLag
}

// prove ends the connection unless the other side responds soon.
func (d *dialledConn) prove(within time.Duration, reason string) {
	ctx, cancel := context.WithTimeout(d.session.Context(), within)
	defer cancel()
	if !d.session.responds(ctx) {
		d.end(codeForgotten, reason)
	}
}

// watchTraffic widens a TCP connection that is busy. It closes one whose peer process is paused or
// hangs, while the kernel still responds for it. QUIC does not need this, because there the process
// itself responds.
func (d *dialledConn) watchTraffic(s *tcpSession) {
	heard := uint64(0)
	waited := false
	widened := false
	for range wait.Every(s.ctx, trafficTick) {
		before, written := heard, s.recordsWritten.Swap(0)
		heard = s.heard.Load()
		switch {
		case waited && heard == before:
			ctx, cancel := context.WithTimeout(s.ctx, idleWait-trafficTick)
			if s.staysSilent(ctx, heard) {
				d.end(codeForgotten, "silent while calls wait")
			}
			cancel()
		case !widened && heard-before+written >= busyTraffic:
			widened = true
			d.t.goroutines.Go(d.widen) // safe during Close, which also waits for this goroutine
		}
		waited = !d.idle()
		if waited {
			d.t.goroutines.Go(func() { d.pingIfSilent(s) })
		}
	}
}

// pingIfSilent pings the peer unless it sends something within pingAfter.
func (d *dialledConn) pingIfSilent(s *tcpSession) {
	ctx, cancel := context.WithTimeout(s.ctx, idleWait)
	defer cancel()
	if heard := s.heard.Load(); wait.For(ctx, pingAfter) && s.heard.Load() == heard {
		_, _ = d.nextStream().roundTrip(ctx, methodPing, nil) // any answer changes s.heard
	}
}

// staysSilent reports whether the peer neither answers a probe nor sends anything else until ctx ends.
func (s *tcpSession) staysSilent(ctx context.Context, heard uint64) bool {
	return !s.responds(ctx) && s.heard.Load() == heard && !noticedLate(ctx)
}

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
	// silenceTick is how long a peer may be silent on TCP while calls wait for it before it is
	// probed. It then has the rest of idleWait to respond.
	silenceTick = time.Second
	// ownLag is how late this process may notice a deadline before it counts as overloaded.
	ownLag = 100 * time.Millisecond
)

// noticedLate reports whether this process has overslept the deadline of ctx. Then a failure says
// little about the peer. Giving up on it would also make matters worse: a new connection takes several
// handshakes, which delay the other connections until those are given up, too.
func noticedLate(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Since(deadline) > ownLag
}

// prove ends the connection unless the other side responds soon.
func (d *outboundConn) prove(within time.Duration, reason string) {
	ctx, cancel := context.WithTimeout(d.session.Context(), within)
	defer cancel()
	if !d.session.responds(ctx) {
		d.end(codeForgotten, reason)
	}
}

// watchSilence closes a TCP connection whose peer process is paused or hangs, while the kernel
// still responds for it. QUIC does not need this, because there the process itself responds.
func (d *outboundConn) watchSilence(s *tcpSession) {
	heard, waited := uint64(0), false
	for range wait.Every(s.ctx, silenceTick) {
		before := heard
		if heard = s.heard.Load(); waited && heard == before {
			ctx, cancel := context.WithTimeout(s.ctx, idleWait-silenceTick)
			if s.staysSilent(ctx, heard) {
				d.end(codeForgotten, "silent while calls wait")
			}
			cancel()
		}
		waited = !d.idle()
	}
}

// staysSilent reports whether the peer neither answers a probe nor sends anything else until ctx ends.
func (s *tcpSession) staysSilent(ctx context.Context, heard uint64) bool {
	return !s.responds(ctx) && s.heard.Load() == heard && !noticedLate(ctx)
}

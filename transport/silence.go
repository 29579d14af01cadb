package transport

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// Silent TCP connections
//
// The kernel ends a connection whose other host stops responding. That misses two faults, which
// QUIC does not have, because there the process itself responds:
//
//   - The process is paused or hangs. Its whole session is silent while calls wait, and it fails a
//     probe, which is a handshake on a new connection.
//   - A proxy accepts a stream's bytes, but no longer delivers them. The probe succeeds, and so may
//     the session's other streams. Only the stream itself can show that it works.
//
// A ping cannot show that: on a slow link it waits behind megabytes, and one-way streams have no
// answers. So the accepting side replies to any bytes within ackDelay, with an acknowledgement if
// it has nothing else to send (ack.go). However slow the link or the handler is, a working stream
// is never silent for long after a write, and one that is silent ends its session. Pings only
// provide such writes while a call waits. Bulk and gossip streams have their own deadlines.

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
	// deadTicks is how many whole trafficTicks a stream may be silent after a write. That exceeds
	// ackDelay plus the kernel's idleWait, and leaves a call half of its default 10 s for a retry.
	deadTicks = 4
	// ownLag is how late this process may notice a deadline before it counts as overloaded.
	ownLag = 100 * time.Millisecond
)

// methodPing is reserved for requests that the transport answers itself.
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

// watchTraffic widens a TCP connection that is busy, and closes one that is silent.
func (d *dialledConn) watchTraffic(s *tcpSession) {
	heard := uint64(0)
	widened := d.link.purpose != forRequests
	streams := make(silences)
	for range wait.Every(s.ctx, trafficTick) {
		before, written := heard, s.recordsWritten.Swap(0)
		heard = s.heard.Load()
		switch {
		case d.hasDeadStream(streams):
			d.end(codeForgotten, "nothing comes back on one of the streams")
		case !widened && heard-before+written >= busyTraffic:
			widened = true
			d.t.goroutines.Go(d.widen) // safe during Close, which also waits for this goroutine
		}

		for _, r := range d.requestStreams() {
			if !r.idle() || r.tcp().raw.wroteLast.Load() {
				d.t.goroutines.Go(r.pingIfSilent)
			}
		}
		if !d.idle() && s.staysSilent() {
			d.end(codeForgotten, "silent while calls wait")
		}
	}
}

// hasDeadStream counts a tick for each long-lived stream, and reports whether one of them is dead.
func (d *dialledConn) hasDeadStream(all silences) bool {
	if s, ok := d.oneWayStream.(*tcpStream); ok && s.acknowledged.Load() && all.tick(s) {
		return true
	}
	return slices.ContainsFunc(d.requestStreams(), func(r *requestStream) bool { return all.tick(r.tcp()) })
}

// streamSilence is how long a stream has waited for a reply. It is measured in ticks, so that a
// pause of this process does not count against the peer.
type streamSilence struct {
	reads uint64 // the stream's number of reads when the silence began
	ticks int    // number of consecutive ticks at which the stream was waiting
}

type silences map[*tcpStream]streamSilence

// tick updates the silence of a stream, and reports whether the stream is dead.
func (all silences) tick(s *tcpStream) bool {
	now := streamSilence{reads: s.raw.reads.Load()}
	if last := all[s]; last.reads == now.reads {
		now = last
	}
	if s.raw.wroteLast.Load() {
		now.ticks++
	}
	all[s] = now
	return now.ticks > deadTicks
}

// tcp returns the underlying stream, which must belong to a tcpSession.
func (s *requestStream) tcp() *tcpStream { return s.stream.(*tcpStream) }

// pingIfSilent pings the peer unless it sends something on this stream within pingAfter.
func (s *requestStream) pingIfSilent() {
	ctx, cancel := context.WithTimeout(s.conn.session.Context(), idleWait)
	defer cancel()
	reads := &s.tcp().raw.reads
	if before := reads.Load(); wait.For(ctx, pingAfter) && reads.Load() == before {
		_, _ = s.roundTrip(ctx, methodPing, nil) // any answer ends the silence
	}
}

// noteWrite records when the session began to wait for a reply.
func (s *tcpSession) noteWrite() {
	if s.unanswered.Load() == 0 {
		s.unanswered.CompareAndSwap(0, int64(max(1, time.Since(s.began))))
	}
}

func (s *tcpSession) noteRead() {
	s.heard.Add(1)
	s.unanswered.Store(0)
}

// staysSilent reports whether the peer neither answers a probe nor sends anything else within idleWait of a write. It
// counts from the write, and not from a tick: calls wait that long for a paused leader, although it has a successor.
func (s *tcpSession) staysSilent() bool {
	since := s.unanswered.Load()
	if since == 0 || !wait.For(s.ctx, trafficTick-time.Since(s.began)+time.Duration(since)) || s.unanswered.Load() != since {
		return false
	}

	ctx, cancel := context.WithTimeout(s.ctx, idleWait-trafficTick)
	defer cancel()
	return s.failsProbe(ctx, since)
}

// failsProbe reports whether the peer neither answers a probe nor ends a silence until ctx ends.
func (s *tcpSession) failsProbe(ctx context.Context, since int64) bool {
	return !s.responds(ctx) && s.unanswered.Load() == since && !noticedLate(ctx)
}

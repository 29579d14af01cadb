package readindex

import "time"

// A peer whose last answer was not needed is a standby. It is asked about every 2 ms, or as soon as the others
// cannot form a majority. That saves up to half of the messages. Whom a leader asks does not affect safety.
//
// A slow peer is never relied on. A throttled one may be the fastest between its pauses, and each
// pause would then delay reads.

const (
	// standbyDelay is how long a peer whose answers are not needed waits before it is asked. By then, a faster peer has
	// usually ended the confirmation. If that one fails, reads are delayed by this much, once.
	standbyDelay = 2 * time.Millisecond
	// standbyRetry is how often a standby is asked without the delay, since it may have become the faster peer.
	standbyRetry = 100 * time.Millisecond
)

// needsStandby reports whether a confirmation lacks a majority without standbys. The caller holds mu.
func (c *Confirmer) needsStandby(k *Confirmation) bool {
	need := k.need
	for _, id := range k.voters {
		if q := c.peers[id]; q != nil && !q.standby && !q.slow {
			need--
		}
	}
	return need > 0
}

// wakeStandbys has all voters of a confirmation asked without a delay. The caller holds mu.
func (c *Confirmer) wakeStandbys(k *Confirmation) {
	for _, id := range k.voters {
		if q := c.peers[id]; q != nil && q.standby {
			q.standby = false
			q.changed.Raise()
		}
	}
}

// standBy waits for standbyDelay if a peer is a standby, or until it is needed.
func (p *peerQueue) standBy(standby bool) {
	if now := time.Now(); !standby || now.Sub(p.hurried) >= standbyRetry {
		p.hurried = now
		return
	}
	p.timer.Reset(standbyDelay)
	select {
	case <-p.changed:
		p.timer.Stop()
	case <-p.timer.C:
	}
}

package transport

import (
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// QUIC is the fallback where TCP is blocked. But TCP also fails or is slow while a node is down or
// overloaded, and each try over QUIC costs both sides as much as a handshake. If all clients kept
// trying, that alone would keep the nodes overloaded. So the tries become rarer until one of the
// carriers works.

const (
	// slowHandshake is how long an attempt does without QUIC if the host has accepted its TCP
	// connection. Usually the node is busy, but the port may belong to another program.
	slowHandshake = dialWait - 2*nextRoute
	// longestFallbackPause limits the pause between two tries, which doubles from dialWait.
	longestFallbackPause = 4 * time.Second
	// busyFallbackPause is that pause in a client process whose handshakes wait for permits.
	busyFallbackPause = maxDialWait
)

// fallback paces a link's tries over QUIC since it last had a connection.
type fallback struct {
	needed bool          // the last connection used QUIC
	last   time.Time     // the last try, or when the first was wanted
	pause  time.Duration // between that and the next try
	pauses wait.Backoff
}

// due reports whether to try QUIC now, and if so records the try.
func (f *fallback) due(busy bool) bool {
	if f.last.IsZero() {
		f.last = time.Now()
	}
	pause := f.pause
	if busy {
		pause = busyFallbackPause
	} else if f.needed {
		pause = 0
	}
	if time.Since(f.last) < pause {
		return false
	}
	f.last, f.pause = time.Now(), f.pauses.Next(dialWait, longestFallbackPause)
	return true
}

func (l *link) fallbackIsDue() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fallback.due(!l.t.cfg.Accept && handshakesAreWaiting()) // a node's links do not wait for its clients
}

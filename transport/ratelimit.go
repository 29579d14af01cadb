package transport

import (
	"sync"
	"time"
)

// meter reports when more than limit events happen within one second.
type meter struct {
	limit int

	mu    sync.Mutex
	since time.Time
	count int
}

func (m *meter) exceeded() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); now.Sub(m.since) >= time.Second {
		m.since, m.count = now, 0
	}
	m.count++
	return m.count > m.limit
}

// logEvery is the minimum time between log lines about refused peers, since anybody who can reach
// the port can cause them.
const logEvery = time.Second

// logLimiter allows one line per logEvery and counts the others, so that the log can say how many
// were skipped.
type logLimiter struct {
	mu      sync.Mutex
	last    time.Time
	skipped int
}

func (l *logLimiter) allow() (skipped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Sub(l.last) < logEvery {
		l.skipped++
		return 0, false
	}
	l.last = now
	skipped, l.skipped = l.skipped, 0
	return skipped, true
}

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

// warnOfRefusal logs a line, unless one was logged within logEvery. It reports whether it did.
func (t *Transport) warnOfRefusal(message string, attrs ...any) (logged bool) {
	t.unlogged.Add(1)
	t.refusals.Do(func() {
		t.cfg.Logger.Warn(message, append(attrs, "skipped", t.unlogged.Swap(0)-1)...)
		logged = true
	})
	return logged
}

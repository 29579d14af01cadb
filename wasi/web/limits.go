package web

import (
	"log/slog"
	"sync"
	"time"
)

// limitLogInterval is the shortest time between two log lines about one limit, so that an overload cannot flood the log.
const limitLogInterval = 10 * time.Second

// limitLog logs the limits that requests and guests reach. The zero value logs nothing.
type limitLog struct {
	logger *slog.Logger

	mu     sync.Mutex
	limits map[string]limitCount // by description, of which there are only a few
}

type limitCount struct {
	total  int       // how often the limit was reached
	logged time.Time // when it was last logged
}

// reached logs a limit. setting is the field of Config or wasi.Config that sets it, or "" if it is fixed.
func (l *limitLog) reached(limit, setting string) {
	if l.logger == nil {
		return
	}
	total, due := l.count(limit)
	if !due {
		return
	}
	args := []any{"limit", limit}
	if setting != "" {
		args = append(args, "setting", setting)
	}
	l.logger.Warn("limit reached", append(args, "total", total)...)
}

// count returns how often a limit has been reached, and whether to log it now.
func (l *limitLog) count(limit string) (total int, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.limits[limit]
	c.total++
	due = time.Since(c.logged) >= limitLogInterval
	if due {
		c.logged = time.Now()
	}
	l.limits[limit] = c
	return c.total, due
}

package client_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// lines is a log for several goroutines.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

func (l *lines) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text.Reset()
}

// However many calls fail, the log has one line for a lost node and one for its return.
func TestLogNamesLostNodes(t *testing.T) {
	t.Parallel()
	for _, through := range []bool{false, true} {
		w := newFakeCluster(t, "test")
		n := w.node("n1")
		w.form(n)
		var log lines
		cfg := w.config(n.addr)
		cfg.Through, cfg.Logger = through, slog.New(slog.NewTextHandler(&log, nil))
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(t.Context(), "files"))
		b, err := c.Bucket(t.Context(), "files")
		testkit.Must(t, err)
		log.reset() // a node counts as lost while its first connection is slow
		testkit.Must(t, b.Set(t.Context(), "a", nil))
		if log.count("\n") != 0 {
			t.Errorf("all is well, and the log has %s", log.text.String())
		}
		testkit.Must(t, n.trans.Close())
		for within := 300 * time.Millisecond; log.count("\n") == 0 && within < long; within *= 2 {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			var all sync.WaitGroup
			for range 5 {
				all.Go(func() { _, _, _ = b.Get(ctx, "a") })
			}
			all.Wait()
			cancel()
		}
		name := "node=n1"
		if through {
			name = "node=" + n.addr
		}
		if got := log.count("level=WARN msg=\"node cannot be reached\" " + name); got != 1 || log.count("\n") != 1 {
			t.Errorf("through %v: the log has %s", through, log.text.String())
		}
		n.listen(n.addr)
		testkit.Must(t, b.Set(t.Context(), "a", nil))
		if got := log.count("level=INFO msg=\"node answers again\" " + name); got != 1 || log.count("\n") != 2 {
			t.Errorf("through %v: the log has %s", through, log.text.String())
		}
	}
}

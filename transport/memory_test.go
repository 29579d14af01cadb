package transport

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// testMemory is a Memory with a fixed number of bytes.
type testMemory struct {
	mu       sync.Mutex
	maxBytes int
	held     int
}

func (m *testMemory) Take(bytes int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held+bytes > m.maxBytes {
		return false
	}
	m.held += bytes
	return true
}

func (m *testMemory) Give(bytes int) { m.Take(-bytes) }

func (m *testMemory) Held() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.held
}

// Large answers are received only if the caller has memory for them. Others on the same connection still arrive.
func TestLargeAnswersNeedMemory(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	w := newCluster(t, "a")
	w.node("n1", func(c *Config) {
		c.Handle = func(_ context.Context, _ certs.Identity, size byte, _ []byte) ([]byte, error) {
			return make([]byte, int(size)<<20), nil
		}
	})
	c := w.client("c1")
	m := &testMemory{maxBytes: 5 << 20}
	ctx := WithMemory(testContext(t), m)
	for _, step := range []struct {
		mib  byte
		fits bool
		held int // afterwards
	}{{3, true, 3}, {3, false, 3}, {0, true, 3}, {2, true, 5}, {20, false, 5}, {0, true, 5}} {
		answer, err := c.Call(ctx, "n1", step.mib, nil)
		if step.fits != (err == nil) || !step.fits && !errors.Is(err, ErrNoMemory) || step.fits && len(answer) != int(step.mib)<<20 {
			t.Errorf("an answer of %d MiB: %d bytes, %v", step.mib, len(answer), err)
		}
		if held := m.Held(); held != step.held<<20 {
			t.Errorf("after an answer of %d MiB %d bytes are held, want %d MiB", step.mib, held, step.held)
		}
	}
	if answer, err := c.Call(testContext(t), "n1", 20, nil); err != nil || len(answer) != 20<<20 {
		t.Errorf("a call without a limit: %d bytes, %v", len(answer), err)
	}
}

package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

var errSimTarget = errors.New("the request to the target has failed")

// simTarget is a directory in memory.
type simTarget struct {
	mu            sync.Mutex // guards the fields below
	rand          *rand.Rand // the source of delays and failures; nil for none
	files         map[string][]byte
	failures      float64 // the share of requests that fail, before or after they take effect
	capacity      int     // the number of files at which the target is full; 0: unlimited
	unconditional bool    // whether a write replaces a file that has appeared since it began
}

func (t *simTarget) locked(do func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	do()
}

// snapshot returns a copy of the files, without delays or failures.
func (t *simTarget) snapshot() *Place {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &Place{storage: &simStorage{target: &simTarget{files: maps.Clone(t.files)}}, text: "sim/"}
}

// simStorage is one process's connection to a simTarget.
type simStorage struct {
	target *simTarget
	killed atomic.Bool
}

func (s *simStorage) request(ctx context.Context, maxDelay time.Duration, do func(*simTarget) error) (err error) {
	t := s.target
	var delay time.Duration
	var fails, takesEffect bool
	t.locked(func() {
		if t.rand != nil {
			delay = simDuration(t.rand, 0, maxDelay)
			fails = t.rand.Float64() < t.failures
			takesEffect = t.rand.IntN(3) == 0
		}
	})
	if delay > 0 && !wait.For(ctx, delay) {
		fails = true
	}
	if s.killed.Load() {
		return errSimTarget
	}
	if !fails || takesEffect {
		t.locked(func() { err = do(t) })
	}
	if fails {
		return errSimTarget
	}
	return err
}

const (
	simRequestDelay = 30 * time.Millisecond
	simUploadDelay  = 2 * time.Second
)

type simUpload struct {
	bytes.Buffer
	to   *simStorage
	name string
}

func (s *simStorage) create(ctx context.Context, name string) (target, error) {
	return &simUpload{to: s, name: name}, s.request(ctx, simRequestDelay, func(t *simTarget) error {
		if _, exists := t.files[name]; exists {
			return fs.ErrExist
		}
		return nil
	})
}

func (u *simUpload) Commit(ctx context.Context) error {
	return u.to.request(ctx, simUploadDelay, func(t *simTarget) error {
		if _, exists := t.files[u.name]; exists && !t.unconditional {
			return fs.ErrExist
		}
		if t.capacity > 0 && len(t.files) >= t.capacity {
			return syscall.ENOSPC
		}
		t.files[u.name] = u.Bytes()
		return nil
	})
}

func (*simUpload) Abort() {}

func (s *simStorage) open(ctx context.Context, name string) (file *stored, err error) {
	err = s.request(ctx, simRequestDelay, func(t *simTarget) error {
		content, exists := t.files[name]
		if !exists {
			return fmt.Errorf("%s: %w", name, fs.ErrNotExist)
		}
		from := func(_ context.Context, offset int64) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(content[offset:])), nil
		}
		file = &stored{size: int64(len(content)), from: from, close: func() {}}
		return nil
	})
	return file, err
}

func (s *simStorage) list(ctx context.Context, _ string) (names []string, err error) {
	err = s.request(ctx, simRequestDelay, func(t *simTarget) error {
		names = slices.Sorted(maps.Keys(t.files))
		return nil
	})
	return names, err
}

func (s *simStorage) remove(ctx context.Context, name string) error {
	return s.request(ctx, simRequestDelay, func(t *simTarget) error {
		delete(t.files, name)
		return nil
	})
}

func (*simStorage) close() {}

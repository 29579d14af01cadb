package lua

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"

	account "github.com/manykv/manykv/internal/memory"
)

const (
	// instanceBytes is the most that an instance uses outside Go's heap unless a script has reserved more: its stack
	// of 1 MiB, its image and keptMemory.
	instanceBytes = 2 << 20
	// instancesPerProcessor keeps scripts from starving the node, whose followers start an election after a second
	// without it.
	instancesPerProcessor = 2
	// accountShare is the divisor for the part of the process's account that instances may take.
	accountShare = 50
	// minInstances keeps a slow script from blocking all others on a node with little memory.
	minInstances = 4
)

// pool limits how many scripts run at the same time. It creates an instance only if none is idle.
type pool struct {
	running chan struct{} // has an element for each script that runs

	mu   sync.Mutex // guards idle
	idle []*instance
}

// instances is the pool of the process.
var instances = sync.OnceValue(func() *pool { return newPool(runtime.GOMAXPROCS(0), account.Total()) })

// newPool returns a pool for a process whose account has the given size, or 0 if it has none. The processors alone
// are no limit, because a small container may see all those of a large host.
func newPool(processors int, accountBytes int64) *pool {
	size := int64(instancesPerProcessor * processors)
	if accountBytes > 0 {
		size = min(size, max(accountBytes/accountShare/instanceBytes, minInstances))
	}
	return &pool{running: make(chan struct{}, size)}
}

// get returns an instance in its initial state. The caller must put it back.
func (p *pool) get(ctx context.Context) (*instance, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	e, err := newEngine()
	if err != nil {
		return nil, fmt.Errorf("lua: %w", err)
	}
	if err := acquire(ctx, p.running); err != nil {
		return nil, err
	}
	in := p.takeIdle()
	if in == nil {
		in, err = e.instantiate()
		if err != nil {
			<-p.running
			return nil, fmt.Errorf("lua: %w", err)
		}
		account.AddOffHeap(instanceBytes)
	}
	in.reset()
	return in, nil
}

// takeIdle returns the instance that was used last, or nil if none is idle.
func (p *pool) takeIdle() *instance {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	in := p.idle[last]
	p.idle[last] = nil
	p.idle = p.idle[:last]
	return in
}

// put makes room for the next script. An instance that has become large is closed.
func (p *pool) put(in *instance, reusable bool) {
	// An idle instance keeps nothing of the caller.
	in.Run = Run{}
	in.taken = nil
	in.reply = nil
	in.memory.reserve = nil
	if reusable && in.module.Memory().Size() <= in.engine.maxIdleBytes() {
		p.mu.Lock()
		p.idle = append(p.idle, in)
		p.mu.Unlock()
	} else {
		in.close()
		account.AddOffHeap(-instanceBytes)
	}
	<-p.running
}

// maxIdleBytes returns the size of the largest memory that an idle instance may have.
func (e *engine) maxIdleBytes() uint32 { return uint32(e.stack) + uint32(len(e.image)) + keptMemory }

// acquire waits for room in a semaphore. It returns ErrBusy if the deadline passes first.
func acquire(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		if cause := context.Cause(ctx); !errors.Is(cause, context.DeadlineExceeded) {
			return cause
		}
		return ErrBusy
	}
}

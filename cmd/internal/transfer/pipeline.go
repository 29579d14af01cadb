package transfer

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/manykv/manykv/kv"
)

const (
	// maxInFlight is the default limit of batches in flight.
	maxInFlight = 32
	// maxBytesInFlight limits their keys and values. It is half of what a client keeps of writes
	// with an unknown outcome, so that all of them can be retried as the same writes.
	maxBytesInFlight = 32 << 20
)

// Batch is a unit of work for a Pipeline. Only Write is required.
type Batch struct {
	// Write writes the batch, concurrently with others.
	Write func(ctx context.Context) error
	// Bytes is the size of its keys and values.
	Bytes int64
	// Keys must not be written out of order: the batch waits for earlier ones that have any of them.
	Keys []string
	// Done is called once the batch and all earlier ones are written: in order, one at a time.
	Done func()
	// Unfinished is called instead, by Wait and in order, with the result of Write.
	Unfinished func(err error)
}

// Pipeline writes the batches of an import, a restore or a copy. It keeps as many in flight as the
// cluster can take (window.go), while its caller prepares the next one. After a failure it starts
// no more batches, but lets those in flight end, so that all batches before the one that failed are
// written. It is safe for concurrent use.
type Pipeline struct {
	cfg    Config
	ctx    context.Context // context of the writes
	open   context.Context // ends with ctx, or with the first failure
	stop   context.CancelCauseFunc
	window *window
	seed   maphash.Seed
	save   func() error // is called after a series of Done; nil: there is nothing to save
	writes sync.WaitGroup

	mu       sync.Mutex          // guards the fields below; taken before window.mu
	ended    sync.Cond           // a write has ended, or flights has become shorter
	flights  []*flight           // the batches that are not done, in order
	bytes    int64               // size of flights
	keys     map[uint64]struct{} // hashes of their Keys; a collision only makes a batch wait
	retiring bool                // a goroutine is calling Done or save
}

// flight is a batch that was started. Pipeline.mu guards written and err.
type flight struct {
	Batch
	hashes  []uint64
	written bool
	err     error
}

// NewPipeline returns a Pipeline whose writes end with ctx. The caller must call Wait.
func (c Config) NewPipeline(ctx context.Context) *Pipeline {
	p := &Pipeline{
		cfg: c.withDefaults(), ctx: ctx, window: newWindow(cmp.Or(c.Parallel, maxInFlight)),
		seed: maphash.MakeSeed(), keys: make(map[uint64]struct{}),
	}
	p.open, p.stop = context.WithCancelCause(ctx)
	p.ended.L = &p.mu
	return p
}

// Set applies changes that set pairs, and retries transient errors. It is for Batch.Write.
func (p *Pipeline) Set(ctx context.Context, to setter, changes []kv.Change) error {
	return set(ctx, p.setter(to), changes)
}

// setter returns to, with retries, and with calls to which the window adapts.
func (p *Pipeline) setter(to setter) setter {
	return retryingSetter{to, p.cfg, p.window}
}

// Send starts a batch as soon as there is room for it. It returns an error, and does not start the
// batch, if another one has failed or the context has ended.
func (p *Pipeline) Send(b Batch) error {
	f := &flight{Batch: b, hashes: make([]uint64, len(b.Keys))}
	for i, key := range b.Keys {
		f.hashes[i] = maphash.String(p.seed, key)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.open.Err() == nil && !p.admits(f) {
		p.ended.Wait() // the writes in flight end with the context
	}
	if err := context.Cause(p.open); err != nil {
		return err
	}
	p.flights = append(p.flights, f)
	p.bytes += f.Bytes
	for _, hash := range f.hashes {
		p.keys[hash] = struct{}{}
	}
	p.writes.Go(func() { p.finish(f, f.Write(p.ctx)) })
	return nil
}

// admits reports whether a batch may start. Batches count until they are done, so that one which
// hangs stops the others, and few are written again after a crash. The caller holds mu.
func (p *Pipeline) admits(f *flight) bool {
	if len(p.flights) == 0 {
		return true
	}
	return len(p.flights) < p.window.batches() && p.bytes+f.Bytes <= maxBytesInFlight &&
		!slices.ContainsFunc(f.hashes, func(hash uint64) bool {
			_, inFlight := p.keys[hash]
			return inFlight
		})
}

// finish records the result of a write. If no other goroutine is doing so, it retires the batches
// that are done.
func (p *Pipeline) finish(f *flight, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.written, f.err = err == nil, err; err != nil {
		p.stop(err)
		p.ended.Broadcast()
	}
	if p.retiring {
		return
	}
	p.retiring = true
	for len(p.flights) > 0 && p.flights[0].written {
		p.retire()
	}
	p.retiring = false
}

// retire removes the written batches at the front. They share one save, which takes as long as a
// write. The caller holds mu, which is released meanwhile.
func (p *Pipeline) retire() {
	n := 0
	for n < len(p.flights) && p.flights[n].written {
		n++
	}
	done := p.flights[:n]
	p.mu.Unlock()
	for _, f := range done {
		if f.Done != nil {
			f.Done()
		}
	}
	if p.save != nil {
		if err := p.save(); err != nil {
			p.stop(err)
		}
	}
	p.mu.Lock()
	for _, f := range done {
		p.bytes -= f.Bytes
		for _, hash := range f.hashes {
			delete(p.keys, hash)
		}
	}
	p.flights = slices.Delete(p.flights, 0, n)
	p.ended.Broadcast()
}

// Wait waits for all batches. source is the error, if any, after which the caller sent no more.
// Wait returns the error that comes first in the order of the batches. If the context has ended, it
// never returns nil: the source may have been cut short.
func (p *Pipeline) Wait(source error) error {
	p.writes.Wait()
	defer p.stop(nil)
	for _, f := range p.flights {
		if f.Unfinished != nil {
			f.Unfinished(f.err)
		}
	}
	if len(p.flights) > 0 {
		return p.flights[0].err
	}
	return cmp.Or(context.Cause(p.open), source)
}

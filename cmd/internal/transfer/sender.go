package transfer

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"sync"
)

const (
	// maxInFlight is the default limit of batches in flight.
	maxInFlight = 32
	// maxBytesInFlight limits their keys and values. It is half of what a client keeps of writes
	// with an unknown outcome, so that all of them can be retried as the same writes.
	maxBytesInFlight = 32 << 20
)

// Batch is a unit of work for a Sender. Only Write is required.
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

// Sender writes the batches of an import, a restore or a copy. It keeps as many in flight as the
// cluster can take (window.go), while its caller prepares the next one. After a failure it starts
// no more batches, but lets those in flight end, so that all batches before the one that failed are
// written. It is safe for concurrent use.
type Sender struct {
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

// flight is a batch that was started. Sender.mu guards written and err.
type flight struct {
	Batch
	hashes  []uint64
	written bool
	err     error
}

// NewSender returns a Sender whose writes end with ctx. The caller must call Wait.
func (c Config) NewSender(ctx context.Context) *Sender {
	s := &Sender{
		cfg: c.WithDefaults(), ctx: ctx, window: newWindow(cmp.Or(c.Parallel, maxInFlight)),
		seed: maphash.MakeSeed(), keys: make(map[uint64]struct{}),
	}
	s.open, s.stop = context.WithCancelCause(ctx)
	s.ended.L = &s.mu
	return s
}

// Send starts a batch as soon as there is room for it. It returns an error, and does not start the
// batch, if another one has failed or the context has ended.
func (s *Sender) Send(b Batch) error {
	f := &flight{Batch: b, hashes: make([]uint64, len(b.Keys))}
	for i, key := range b.Keys {
		f.hashes[i] = maphash.String(s.seed, key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.open.Err() == nil && !s.admits(f) {
		s.ended.Wait() // the writes in flight end with the context
	}
	if err := context.Cause(s.open); err != nil {
		return err
	}
	s.flights = append(s.flights, f)
	s.bytes += f.Bytes
	for _, hash := range f.hashes {
		s.keys[hash] = struct{}{}
	}
	s.writes.Go(func() { s.finish(f, f.Write(s.ctx)) })
	return nil
}

// admits reports whether a batch may start. Batches count until they are done, so that one which
// hangs stops the others, and few are written again after a crash. The caller holds mu.
func (s *Sender) admits(f *flight) bool {
	if len(s.flights) == 0 {
		return true
	}
	return len(s.flights) < s.window.batches() && s.bytes+f.Bytes <= maxBytesInFlight &&
		!slices.ContainsFunc(f.hashes, func(hash uint64) bool {
			_, inFlight := s.keys[hash]
			return inFlight
		})
}

// finish records the result of a write. If no other goroutine is doing so, it retires the batches
// that are done.
func (s *Sender) finish(f *flight, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.written, f.err = err == nil, err
	if err != nil {
		s.stop(err)
		s.ended.Broadcast()
	}
	if s.retiring {
		return
	}
	s.retiring = true
	for len(s.flights) > 0 && s.flights[0].written {
		s.retire()
	}
	s.retiring = false
}

// retire removes the written batches at the front. They share one save, which takes as long as a
// write. The caller holds mu, which is released meanwhile.
func (s *Sender) retire() {
	n := 0
	for n < len(s.flights) && s.flights[n].written {
		n++
	}
	done := s.flights[:n]
	s.mu.Unlock()
	for _, f := range done {
		if f.Done != nil {
			f.Done()
		}
	}
	if s.save != nil {
		if err := s.save(); err != nil {
			s.stop(err)
		}
	}
	s.mu.Lock()
	for _, f := range done {
		s.bytes -= f.Bytes
		for _, hash := range f.hashes {
			delete(s.keys, hash)
		}
	}
	s.flights = slices.Delete(s.flights, 0, n)
	s.ended.Broadcast()
}

// Wait waits for all batches. source is the error, if any, after which the caller sent no more.
// Wait returns the error that comes first in the order of the batches. If the context has ended, it
// never returns nil: the source may have been cut short.
func (s *Sender) Wait(source error) error {
	s.writes.Wait()
	defer s.stop(nil)
	for _, f := range s.flights {
		if f.Unfinished != nil {
			f.Unfinished(f.err)
		}
	}
	if len(s.flights) > 0 {
		return s.flights[0].err
	}
	return cmp.Or(context.Cause(s.open), source)
}

package workload

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

const (
	// WriterTimeout is the client.Config.Timeout that SharedWriter needs. A Writer tries for twice
	// as long, so elections make some of its writes fail.
	WriterTimeout = 500 * time.Millisecond
	// WriterLife is the time after which a Writer's client must lose its network, so that writes fail even if
	// the faults are mild.
	WriterLife = 5 * time.Second
	// writerUsers goroutines write at each multiple of writerPace, so that they share batches.
	writerUsers, writerPace = 8, 200 * time.Millisecond
)

// SharedWriter has goroutines share a client.Writer. If Set and a later Flush both return nil, the
// write must be stored, whichever goroutine was the first to learn of a failure.
type SharedWriter struct {
	Access

	ledger *Ledger
	failed atomic.Int64 // calls of Flush that returned an error
}

// flusher is a client.Writer.
type flusher interface {
	Set(ctx context.Context, key string, value []byte) error
	Flush(ctx context.Context) error
}

// NewSharedWriter returns the task.
func NewSharedWriter(access Access) *SharedWriter {
	return &SharedWriter{Access: access, ledger: NewLedger()}
}

// Run uses one Writer after the other, until running has ended and Flush has had both results.
func (s *SharedWriter) Run(ctx, running context.Context) error {
	for n := 0; running.Err() == nil || s.vacuous() != nil; n++ {
		if ctx.Err() != nil {
			return errors.Join(context.Cause(ctx), s.vacuous())
		}
		if err := s.useWriter(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// useWriter shares the n-th Writer until it fails.
func (s *SharedWriter) useWriter(ctx context.Context, n int) error {
	connecting, cancel := context.WithTimeout(ctx, longestCall) // WriterTimeout is too short for that
	defer cancel()
	one, route, err := s.Dial.Route(connecting, n%(s.Nodes+1)-1, s.Bucket)
	if err != nil {
		return unexplained(err)
	}
	w := route.Bucket.NewWriter(client.WriterConfig{})
	err = s.share(ctx, w, n)
	return errors.Join(err, unexplained(w.Close()), one.Close())
}

// share has goroutines use the n-th Writer until one of them gets an error. The others complete
// their calls.
func (s *SharedWriter) share(ctx context.Context, w flusher, n int) error {
	healthy, stop := context.WithCancel(ctx)
	defer stop()
	var users errgroup.Group
	for user := range writerUsers {
		users.Go(func() error {
			defer stop()
			for i := 0; healthy.Err() == nil; i++ {
				awaitMultiple(ctx, writerPace)
				p := kv.Pair{Key: fmt.Sprintf("%d-%d-%d", n, user, i/ledgerRounds), Value: fmt.Append(nil, i)}
				if err := s.write(ctx, w, p); err != nil {
					return unexplained(err)
				}
			}
			return nil
		})
	}
	return users.Wait()
}

func (s *SharedWriter) write(ctx context.Context, w flusher, p kv.Pair) error {
	if err := w.Set(ctx, p.Key, p.Value); err != nil {
		s.ledger.noteAll(kv.OutcomeNotApplied, p)
		return err
	}
	if err := w.Flush(ctx); err != nil {
		s.failed.Add(1)
		s.ledger.noteAll(kv.OutcomeUnknown, p)
		return err
	}
	s.ledger.noteAll(kv.OutcomeApplied, p)
	return nil
}

func (s *SharedWriter) vacuous() error {
	if s.Done() == 0 || s.failed.Load() == 0 {
		return fmt.Errorf("%w: %v; want some of each", errVacuous, s)
	}
	return nil
}

// Judge reads every key.
func (s *SharedWriter) Judge(ctx context.Context, route Route) error {
	_, err := s.ledger.Audit(ctx, route.Bucket)
	return errors.Join(err, s.vacuous())
}

// Done returns the number of writes that Flush has confirmed.
func (s *SharedWriter) Done() int { return s.ledger.Acknowledged() }

func (s *SharedWriter) String() string {
	return fmt.Sprintf("writer: %d flushes succeeded, %d failed", s.Done(), s.failed.Load())
}

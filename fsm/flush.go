package fsm

import (
	"context"
	"fmt"
)

// Flush makes everything applied before the call durable. One flush serves all shards, and all
// callers that arrive before it begins.
func (s *Store) Flush() error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	return s.sharedFlush()
}

// sharedFlush needs the gate. A caller that finds a flush running waits for the next one, because
// the running one may have begun before the caller's rows were applied.
func (s *Store) sharedFlush() error {
	_, err := s.flushes.Do(context.Background(), struct{}{}, struct{}{}, 0) // ends when flush does
	return err
}

// flush needs the gate. It does not use Pebble's own Flush, which retries forever and never returns
// if the disk fails.
func (s *Store) flush() error {
	if err := s.drain(); err != nil {
		return err
	}
	return s.flushMemTables()
}

// flushMemTables is flush without the write buffers.
func (s *Store) flushMemTables() error {
	committed := s.committed.Load()
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return fmt.Errorf("fsm: flushing: %w", err)
	}
	select {
	case <-flushed:
		s.flushed.Store(committed)
		return nil
	case <-s.failed.Done():
		return context.Cause(s.failed)
	}
}

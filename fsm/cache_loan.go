package fsm

import "github.com/manykv/manykv/fsm/internal/blockcache"

// OffHeap returns how much memory Pebble may hold outside Go's heap, which it does only in a build with cgo.
// It asks malloc if it can, because readers and compactions also hold blocks that the cache does not count.
func (s *Store) OffHeap() int64 {
	if !blockcache.OffHeap || s.acquire() != nil {
		return 0
	}
	defer s.release()
	if bytes := blockcache.MallocBytes(); bytes > 0 {
		return bytes
	}
	return s.blocks.Peak() + ResidentMemTableBytes // malloc rarely returns the memory of evicted blocks
}

// Borrowed returns how much more than Config.ValueCacheBytes the value cache uses. It can be negative.
func (s *Store) Borrowed() int64 { return s.values.Bytes() - s.cfg.ValueCacheBytes }

// SetLoan sets how much the value cache may borrow, up to Config.MaxLoanBytes. It returns when the
// excess is free. available is how far the loan could grow. Only one goroutine may call it.
func (s *Store) SetLoan(bytes, available int64) {
	if s.acquire() != nil {
		return
	}
	defer s.release()
	s.loanAvailable.Store(available)
	before := s.values.Size()
	s.values.Resize(s.cfg.ValueCacheBytes + bytes)
	if s.values.Size() > before {
		s.due.cache.Raise()
	}
}

// valueLimit returns the size to which the value cache can grow at present.
func (s *Store) valueLimit() int64 { return s.cfg.ValueCacheBytes + s.loanAvailable.Load() }

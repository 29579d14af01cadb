//go:build linux

package disk

import "sync"

// space is the space on the disk. Every file uses its size in whole blocks, holes
// included, and every file or directory uses one more block.
type space struct {
	mu       sync.Mutex
	used     int64
	occupied int64 // what other programs use of the limit
	limit    int64 // 0: none
}

// take takes n bytes, and reports whether there was space for them.
func (s *space) take(n int64) bool { return s.takeUpTo(n, n) == n }

// takeUpTo takes as many whole blocks as there is space for, up to n bytes. If that is less
// than minBytes, it takes nothing.
func (s *space) takeUpTo(n, minBytes int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limit > 0 {
		n = min(n, max(s.limit-s.used-s.occupied, 0)/blockSize*blockSize)
	}
	if n < minBytes {
		return 0
	}
	s.used += n
	return n
}

// give returns n bytes.
func (s *space) give(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= n
}

// setUsed sets the used space.
func (s *space) setUsed(used int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used = used
}

// setLimit sets the size of the disk; 0 means no limit.
func (s *space) setLimit(limit int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = limit
}

// setOccupied sets the space that other programs use.
func (s *space) setOccupied(occupied int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.occupied = occupied
}

// state returns the space that files use, the space that other programs use, and the limit.
func (s *space) state() (used, occupied, limit int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used, s.occupied, s.limit
}

// wholeBlocks returns the space that n bytes of a file use.
func wholeBlocks(n int64) int64 { return (n + blockSize - 1) / blockSize * blockSize }

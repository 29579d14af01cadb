package coordinator

import (
	"sync/atomic"

	"github.com/manykv/manykv/coordinator/wire"
)

const (
	// maxSharedAnswerBytes is the size above which the answer to a shared request is refused before it is received.
	// Nodes stay below it if they can tell that a request is shared (cluster/internal/requests/sharedreads.go).
	maxSharedAnswerBytes = 1 << 20
	// keyWeightBytes is how many bytes of an answer count as one key, so that a full request expects a quarter of that size.
	keyWeightBytes = maxSharedAnswerBytes / 4 / fullReads
)

// sharedAnswer is the transport.Memory for the answer to a shared read, which no single caller can reserve.
type sharedAnswer struct{ taken atomic.Int64 }

func (s *sharedAnswer) Take(size int) bool { return s.taken.Add(int64(size)) <= maxSharedAnswerBytes }
func (s *sharedAnswer) Give(size int)      { s.taken.Add(-int64(size)) }
func (s *sharedAnswer) Held() int          { return 0 }

// valueSizes estimates the size of answers. Without it, most reads in a bucket of large values would not fit into their
// shared answer, and be sent twice. Buckets may share a place, which only makes the estimate worse. The zero value is
// ready for use.
type valueSizes struct {
	recent [64]atomic.Int64 // a moving sum of the bytes of about maxSharedKeys items
}

func (v *valueSizes) of(bucket uint64) *atomic.Int64 { return &v.recent[bucket%uint64(len(v.recent))] }

// note records the answer to a read.
func (v *valueSizes) note(bucket uint64, a *wire.Answer) {
	kept := maxSharedKeys
	for i := range a.Parts {
		items := wire.ReadItems(&a.Parts[i])
		kept = max(kept-items.Count(), 0)
	}
	sum := v.of(bucket)
	sum.Store(sum.Load()*int64(kept)/maxSharedKeys + int64(itemBytes(a))) // a lost update is harmless
}

// weigh returns the size of a read in keys. A key counts several times if the bucket's values are large on average.
func (v *valueSizes) weigh(bucket uint64, keys int) int {
	return max(keys, int(int64(keys)*v.of(bucket).Load()/maxSharedKeys/keyWeightBytes))
}

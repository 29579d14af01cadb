package backup

import (
	"fmt"
	"sync/atomic"

	"github.com/manykv/manykv/cmd/internal/transfer"
)

// meter reports how much of a backup has been read.
type meter struct {
	read  atomic.Int64
	total int64
}

func newMeter(r *Reader) *meter { return &meter{total: r.blocks - int64(len(magic))} }

func (m *meter) add(b *Block) { m.read.Add(int64(len(b.data) + blockHead + 8)) }

// verifying returns the progress of a verification.
func (m *meter) verifying() transfer.Progress {
	read := m.read.Load()
	return transfer.Progress{Done: read, Total: m.total, Text: fmt.Sprintf("verify: %.1f of %.1f MB", megabytes(read), megabytes(m.total))}
}

// restoring returns the progress of a restore: that of reading or of writing, whichever is behind. A backup that compresses
// well is read long before its pairs are written, and a single bucket may be written long before the rest is read.
func (m *meter) restoring(pairs, allPairs int64) transfer.Progress {
	done := m.read.Load()
	if pairs < allPairs {
		done = min(done, int64(float64(m.total)*float64(pairs)/float64(allPairs)))
	}
	return transfer.Progress{Done: done, Total: m.total, Text: fmt.Sprintf("restore: %d of %d pairs", pairs, allPairs)}
}

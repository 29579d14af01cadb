package backup

import (
	"fmt"
	"sync/atomic"
)

// meter reports how much of a backup has been read.
type meter struct {
	read  atomic.Int64
	total int64
}

func newMeter(r *Reader) *meter { return &meter{total: r.blocks} }

func (m *meter) add(b *Block) { m.read.Add(int64(len(b.data) + blockHead + 8)) }

func (m *meter) String() string {
	return fmt.Sprintf("%d %% of %.1f MB read", 100*m.read.Load()/max(m.total, 1), megabytes(m.total))
}

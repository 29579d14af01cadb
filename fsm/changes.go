package fsm

import (
	"iter"
	"sync"
	"time"

	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/sharding"
)

// A continuous backup reads the same events as watchers, but those of all buckets, and it can neither miss one nor
// use a newer value instead of a large one. So a replica keeps more events, and larger values, while it is being read.

const (
	// backupTimes is the memory for the events of all shards that a backup reads, as a multiple of Config.EventBytes.
	backupTimes = 4
	// backupAbsence is how long a shard keeps more events after the last read: long enough for a backup to restart.
	backupAbsence = 2 * time.Minute
)

// Mark says when a leader appended an entry.
type Mark = events.Mark

// backupReads has the time at which a backup last read each shard.
type backupReads struct {
	mu   sync.Mutex // guards last
	last map[sharding.Shard]time.Time
}

// note records a read of a shard, and returns how many shards are being read.
func (b *backupReads) note(shard sharding.Shard) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last == nil {
		b.last = make(map[sharding.Shard]time.Time)
	}
	now := time.Now()
	b.last[shard] = now
	for other, at := range b.last {
		if now.Sub(at) > backupAbsence {
			delete(b.last, other)
		}
	}
	return len(b.last)
}

// eventLimits returns the memory for the shard's events, and the size above which they omit a value.
func (d *Data) eventLimits() (maxBytes, maxValueBytes int) {
	share := max(d.store.cfg.EventBytes/max(1, d.store.machines.Load()), 2*events.ChunkBytes)
	until := d.backupUntil.Load()
	if until == nil || time.Now().After(*until) {
		return int(share), int(share / largeEvents)
	}
	share = max(share, d.backupShare.Load())
	return int(share), int(share / 2)
}

// Changes returns the events of all buckets after an index, entry by entry, up to the index to. An entry's slice is
// valid until the next one. The entries are nil if some events are no longer kept, or if the index is in the future.
// markAt returns the mark of to and, unless entries is nil, that of any index from after on.
func (d *Data) Changes(after uint64) (entries iter.Seq[[]Event], markAt func(index uint64) Mark, to uint64) {
	d.backupShare.Store(backupTimes * d.store.cfg.EventBytes / int64(d.store.backupReads.note(d.shard)))
	d.backupUntil.Store(new(time.Now().Add(backupAbsence)))
	all, marks, to := d.events.Since(after)
	if all == nil {
		return nil, marks.At, to
	}
	return func(yield func([]Event) bool) {
		var entry []Event
		for from := range all {
			if len(entry) > 0 && entry[0].Index != from.Index {
				if !yield(entry) {
					return
				}
				entry = entry[:0]
			}
			e, _ := eventOf(from) // addEvents took the row from a batch that this process has just built
			entry = append(entry, e)
		}
		if len(entry) > 0 {
			yield(entry)
		}
	}, marks.At, to
}

package datadir

import (
	"os"
	"path/filepath"

	"github.com/manykv/manykv/sharding"
)

// Epoch relates a shard's time to wall clocks, so that TTLs can count while no node runs. The zero value is unknown.
type Epoch struct {
	Term uint64 // the term whose clock it describes
	Wall int64  // the Unix time, in ms, at which that clock was zero, or a later one
}

// TimeAt returns the shard time at a Unix time in ms.
func (e Epoch) TimeAt(wall int64) uint64 { return uint64(max(wall-e.Wall, 0)) }

func epochSlotOf(shard sharding.Shard) int { return firstEpochSlot + int(shard) }

// Epoch returns the epoch that was last noted for a shard.
func (a *Applied) Epoch(shard sharding.Shard) Epoch {
	wall, term := a.read(epochSlotOf(shard))
	return Epoch{Term: term, Wall: int64(wall)}
}

// NoteEpoch records a shard's epoch. It does not wait for a sync.
func (a *Applied) NoteEpoch(shard sharding.Shard, e Epoch) error {
	slot := &a.slots[epochSlotOf(shard)]
	slot.mu.Lock()
	defer slot.mu.Unlock()
	newTerm := e.Term != slot.term
	err := a.set(epochSlotOf(shard), uint64(e.Wall), e.Term)
	a.unsynced.Raise()
	if newTerm { // the previous epoch is useless as soon as the term's first entry is durable
		a.urgent.Raise()
	}
	return unlessFull(err)
}

// readEpochs returns the epochs of a stopped node by shard. Those that cannot be read are unknown.
func readEpochs(dir string, storage uint64) (epochs [sharding.ShardLimit + 1]Epoch) {
	contents, _ := os.ReadFile(filepath.Join(dir, appliedFile))
	for shard := range sharding.Shard(len(epochs)) {
		wall, term := decodeSlot(contents, storage, epochSlotOf(shard))
		epochs[shard] = Epoch{Term: term, Wall: int64(wall)}
	}
	return epochs
}

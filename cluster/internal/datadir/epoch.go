package datadir

import (
	"os"
	"path/filepath"

	"github.com/manykv/manykv/sharding"
)

// Epoch relates a shard's time to another clock, so that TTLs can count while no node runs. The zero value is unknown.
type Epoch struct {
	Term uint64 // the term whose clock it describes
	Zero int64  // the other clock's time, in ms, at which that clock was zero, or a later one
}

// TimeAt returns the shard time at a time of the other clock.
func (e Epoch) TimeAt(ms int64) uint64 { return uint64(max(ms-e.Zero, 0)) }

func epochSlotOf(shard sharding.Shard) int { return firstEpochSlot + int(shard) }

// WallEpoch returns the epoch, in Unix time, that was last noted for a shard.
func (a *Applied) WallEpoch(shard sharding.Shard) Epoch { return a.readEpoch(epochSlotOf(shard)) }

// UptimeEpoch returns the epoch, by the machine's uptime, that was last noted for a shard during this boot.
func (a *Applied) UptimeEpoch(shard sharding.Shard) Epoch {
	return a.readEpoch(firstUptimeSlot + int(shard))
}

func (a *Applied) readEpoch(number int) Epoch {
	zero, term := a.read(number)
	return Epoch{Term: term, Zero: int64(zero)}
}

// NoteWallEpoch records a shard's epoch in Unix time. It does not wait for a sync.
func (a *Applied) NoteWallEpoch(shard sharding.Shard, e Epoch) error {
	newTerm := e.Term != a.WallEpoch(shard).Term
	err := a.replace(epochSlotOf(shard), uint64(e.Zero), e.Term)
	a.unsynced.Raise()
	if newTerm { // the previous epoch is useless as soon as the term's first entry is durable
		a.urgent.Raise()
	}
	return err
}

// NoteUptimeEpoch records a shard's epoch by the machine's uptime. That needs no sync, because it ends with the boot.
func (a *Applied) NoteUptimeEpoch(shard sharding.Shard, e Epoch) error {
	return a.replace(firstUptimeSlot+int(shard), uint64(e.Zero), e.Term)
}

// BootTime is the wall time at which the machine's uptime was zero. The zero value is unknown.
type BootTime struct {
	Wall  int64 // Unix time in ms
	Trust Trust
	Step  int64 // while the trust is Brief: how far Wall is ahead of the boot's first reading
}

// Trust says what a BootTime rests on.
type Trust uint64

// The levels of trust. They are stored.
const (
	Unknown Trust = iota
	Brief         // the wall clocks have not been stable for long yet
	Stable
)

// trustBits is the size of a Trust in its slot, where it follows the step.
const trustBits = 8

// BootTime returns what was last noted during this boot.
func (a *Applied) BootTime() BootTime {
	wall, rest := a.read(bootSlot)
	return BootTime{Wall: int64(wall), Trust: Trust(rest & (1<<trustBits - 1)), Step: int64(rest >> trustBits)}
}

// NoteBootTime records the time of this boot for later processes.
func (a *Applied) NoteBootTime(t BootTime) error {
	return a.replace(bootSlot, uint64(t.Wall), uint64(t.Step)<<trustBits|uint64(t.Trust))
}

// replace writes a slot, whatever it has.
func (a *Applied) replace(number int, first, second uint64) error {
	slot := &a.slots[number]
	slot.mu.Lock()
	defer slot.mu.Unlock()
	return unlessFull(a.set(number, first, second))
}

// readEpochs returns the wall epochs of a stopped node by shard. Those that cannot be read are unknown.
func readEpochs(dir string, storage uint64) (epochs [sharding.ShardLimit + 1]Epoch) {
	contents, _ := os.ReadFile(filepath.Join(dir, appliedFile))
	for shard := range sharding.Shard(len(epochs)) {
		zero, term := decodeSlot(contents, storage, epochSlotOf(shard))
		epochs[shard] = Epoch{Term: term, Zero: int64(zero)}
	}
	return epochs
}

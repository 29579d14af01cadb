package fsm

import (
	"encoding/binary"
	"fmt"
	"io"
	"runtime/debug"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// If a bug lets an entry end the process, it does so on every replica and at every start. The
// operator then needs to know which entry it is, to recover the state before it.
//
// An error or a panic names the entry at once. A process that is killed, for example for lack of
// memory, cannot report anything. So after an abrupt end, the next process records in a trace file
// which entry each shard is applying, for as long as it may be repeating the log. If it is killed
// too, the third one reports the entry. The file is only a hint: it is never synced, and its errors
// are ignored. It is mapped into memory, because a write for each entry would make all shards queue
// for the file's lock, just when they have the most to catch up on.

const (
	// traceFile exists while a process has the store open. It has a slot for each shard: index u64
	// · kind u8.
	traceFile      = "APPLYING"
	traceSlotBytes = 8 + 1
	traceBytes     = (sharding.ShardLimit + 1) * traceSlotBytes
	// traceLasts is how long a shard records its entries, from its first one. Repeating a full
	// journal takes less.
	traceLasts = time.Minute
)

// applyTrace is a store's trace file.
type applyTrace struct {
	file vfs.File // nil unless the previous process ended abruptly

	mu    sync.RWMutex // keeps slots mapped during a write
	slots []byte       // the contents of the file; nil if it is not mapped
}

// write replaces the slot of a shard.
func (t *applyTrace) write(shard sharding.Shard, slot []byte) {
	offset := int64(shard) * traceSlotBytes
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.slots == nil {
		_, _ = t.file.WriteAt(slot, offset)
		return
	}
	// A full or failing disk shows as a memory fault, which is ignored like the file's other errors.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { _ = recover() }()
	copy(t.slots[offset:], slot)
}

// enterEntry records that the machine begins to apply an entry.
func (m *machine) enterEntry(e *Entry) {
	m.entryIndex, m.entryKind = e.Index, codec.KindOf(e.Command)
	if m.store.trace.file == nil {
		return
	}
	now := time.Now()
	if m.traceUntil.IsZero() {
		m.traceUntil = now.Add(traceLasts)
	}
	if m.traced || now.Before(m.traceUntil) {
		m.writeTrace(m.entryIndex, m.entryKind)
	}
}

// leaveEntry records that the machine has finished a batch.
func (m *machine) leaveEntry() {
	if m.traced {
		m.writeTrace(0, 0)
	}
}

func (m *machine) writeTrace(index uint64, kind codec.Kind) {
	slot := append(binary.BigEndian.AppendUint64(make([]byte, 0, traceSlotBytes), index), byte(kind))
	m.store.trace.write(m.shard, slot)
	m.traced = index != 0
}

// describeEntry names the entry that the machine is applying.
func (m *machine) describeEntry() string {
	return fmt.Sprintf("entry %d (%s)", m.entryIndex, m.entryKind)
}

// catchPanic turns a panic of apply into an error that tells the operator what to do.
func (m *machine) catchPanic(apply func() error) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("panic: %v; %s\n%s", reason, wayOut(m.shard, m.entryIndex), debug.Stack())
		}
	}()
	return apply()
}

func wayOut(shard sharding.Shard, index uint64) string {
	return fmt.Sprintf("if every start ends in this entry, see manykv recover --stop-before %d:%d", shard, index)
}

// open reports the entries in which the previous process ended, and creates an empty trace file.
func (t *applyTrace) open(cfg *Config) {
	path := cfg.FS.PathJoin(cfg.Dir, traceFile)
	left, err := cfg.FS.Open(path)
	abrupt := err == nil
	if abrupt {
		reportTrace(cfg, left)
		_ = left.Close()
	}
	switch f, err := cfg.FS.Create(path, vfs.WriteCategoryUnspecified); {
	case err != nil:
	case abrupt:
		t.file, t.slots = f, mapTrace(f)
	default:
		_ = f.Close()
	}
}

func reportTrace(cfg *Config, trace io.Reader) {
	slots, _ := io.ReadAll(io.LimitReader(trace, traceBytes))
	for shard := sharding.Shard(0); len(slots) >= traceSlotBytes; shard++ {
		if index := binary.BigEndian.Uint64(slots); index != 0 {
			cfg.Logger.Warn("the previous process ended while it was applying an entry",
				"shard", shard, "index", index, "kind", codec.Kind(slots[8]).String(), "advice", wayOut(shard, index))
		}
		slots = slots[traceSlotBytes:]
	}
}

// close records that the process has not ended abruptly.
func (t *applyTrace) close(cfg *Config) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.slots != nil {
		unmapTrace(t.slots)
		t.slots = nil
	}
	if t.file != nil {
		_ = t.file.Close()
	}
	if !cfg.ReadOnly {
		_ = cfg.FS.Remove(cfg.FS.PathJoin(cfg.Dir, traceFile))
	}
}

package datadir

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// After a crash, the store has an earlier state, and Raft applies nothing until a leader says what is
// committed. So the node records how far it has come before anybody can see it, and returns there by itself.
//
// The file has a slot for the table of users, one for each shard's entry, one for each shard's Epoch by wall clocks,
// one for the BootTime, and one for each shard's Epoch by the uptime:
//
//	index u64 · term u64 · crc32c of the storage ID, the slot's number and both fields u32 · zeros
//
// In place of an index, the slot of the users has the table's version, and the others have a time. A slot with
// a wrong checksum counts as empty, and an outdated one is safe. So versions that ignore the file can run in between.
// From the BootTime on, the checksums also cover the ID of the boot, so a reboot empties those slots.

const (
	// appliedSlotBytes divides a sector, so that a power cut cannot tear a slot.
	appliedSlotBytes = 32
	usersSlot        = 0
	firstEpochSlot   = 1 + sharding.ShardLimit + 1
	bootSlot         = firstEpochSlot + sharding.ShardLimit + 1
	firstUptimeSlot  = bootSlot + 1
	appliedSlots     = firstUptimeSlot + sharding.ShardLimit + 1
	// appliedSyncPause limits what a power cut can undo. A sync for each entry would double the latency of writes.
	appliedSyncPause = 250 * time.Millisecond
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Applied records how far each replica has applied its log, and the newest table of users that the node
// has used. The record survives the end of the process at once, and a power cut after the next sync.
type Applied struct {
	dir       *Dir
	boot      uint64
	file      *os.File
	simulated simhost.Disk // nil for a real disk
	unsynced  wait.Flag
	urgent    wait.Flag // ends the pause between two syncs

	notingUsers wait.Mutex // held until the version of the users is durable
	slots       [appliedSlots]appliedSlot
}

type appliedSlot struct {
	mu          sync.Mutex // guards the other fields, and is held while the slot is written
	index, term uint64
	encoded     [appliedSlotBytes]byte
}

// OpenApplied reads the record, or creates it. boot identifies the machine's boot, or is 0 if that is unknown. The
// caller must call Run and Close.
func (d *Dir) OpenApplied(boot uint64, simulated simhost.Disk) (*Applied, error) {
	file, err := os.OpenFile(d.Path(appliedFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("record of applied entries: %w", err)
	}
	a := &Applied{dir: d, boot: cmp.Or(boot, RandomID()), file: file, simulated: simulated, unsynced: wait.NewFlag(), urgent: wait.NewFlag()}
	if err := a.load(); err != nil {
		return nil, errors.Join(fmt.Errorf("record of applied entries: %w", err), file.Close())
	}
	return a, nil
}

func (a *Applied) load() error {
	contents := make([]byte, appliedSlots*appliedSlotBytes)
	size, err := a.file.ReadAt(contents, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for number := range a.slots {
		a.slots[number].index, a.slots[number].term = decodeSlot(contents, a.owner(number), number)
	}
	if size < len(contents) { // later writes then need no free space
		a.dir.makeRoom(int64(len(contents)))
		err = errors.Join(a.write(contents[size:], size), durable.Sync(a.dir.path))
	}
	return unlessFull(errors.Join(err, a.sync())) // a killed process may not have synced what was just read
}

// owner returns the number that a slot's checksum covers besides the slot itself.
func (a *Applied) owner(number int) uint64 {
	if number >= bootSlot {
		return a.dir.Identity().Storage ^ a.boot
	}
	return a.dir.Identity().Storage
}

// decodeSlot returns the fields of a slot of the file, or zeros.
func decodeSlot(contents []byte, storage uint64, number int) (index, term uint64) {
	if len(contents) < (number+1)*appliedSlotBytes {
		return 0, 0
	}
	var want [appliedSlotBytes]byte
	stored := contents[number*appliedSlotBytes:]
	index, term = binary.BigEndian.Uint64(stored), binary.BigEndian.Uint64(stored[8:])
	encodeSlot(&want, storage, number, index, term)
	if want != [appliedSlotBytes]byte(stored) {
		return 0, 0
	}
	return index, term
}

func encodeSlot(into *[appliedSlotBytes]byte, storage uint64, number int, index, term uint64) {
	binary.BigEndian.PutUint64(into[0:], index)
	binary.BigEndian.PutUint64(into[8:], term)
	binary.BigEndian.PutUint64(into[16:], storage)
	binary.BigEndian.PutUint64(into[24:], uint64(number))
	sum := crc32.Checksum(into[:], castagnoli)
	clear(into[16:])
	binary.BigEndian.PutUint32(into[16:], sum)
}

// Entry returns the newest entry that a shard's replica has begun to apply, or zeros. That entry is committed.
func (a *Applied) Entry(shard sharding.Shard) (index, term uint64) { return a.read(slotOf(shard)) }

// NoteEntry records a committed entry, unless a later one is recorded. It does not wait for a sync.
func (a *Applied) NoteEntry(shard sharding.Shard, index, term uint64) error {
	raised, err := a.raise(slotOf(shard), index, term)
	if raised {
		a.unsynced.Raise()
	}
	return unlessFull(err)
}

// UsersVersion returns the version of the newest table of users that the node has used, or 0.
func (a *Applied) UsersVersion() uint64 {
	version, _ := a.read(usersSlot)
	return version
}

// NoteUsers durably records that the cluster has users, and the version of their table. The entries that were noted
// before become durable too, so the catalogue can return to that version. A disk without any space may record
// nothing, so the caller repeats the call from time to time.
func (a *Applied) NoteUsers(version uint64) error {
	a.notingUsers.Lock()
	defer a.notingUsers.Unlock()
	if err := a.dir.NoteUsers(); err != nil || version <= a.UsersVersion() {
		return err
	}
	a.dir.makeRoom(appliedSlotBytes)
	if _, err := a.raise(usersSlot, version, 0); err != nil {
		return unlessFull(err)
	}
	return a.Sync()
}

// Sync makes the entries that were noted before durable.
func (a *Applied) Sync() error { return unlessFull(a.sync()) }

// Run syncs new entries until ctx ends. An error means that the disk has failed.
func (a *Applied) Run(ctx context.Context) error {
	for {
		select {
		case <-a.unsynced:
		case <-ctx.Done():
			return nil
		}
		if err := a.Sync(); err != nil {
			return err
		}
		select {
		case <-time.After(appliedSyncPause):
		case <-a.urgent:
		case <-ctx.Done():
		}
	}
}

// Close closes the file. It syncs the epochs, because the machine may be switched off next.
func (a *Applied) Close() error { return errors.Join(a.Sync(), a.file.Close()) }

func slotOf(shard sharding.Shard) int { return usersSlot + 1 + int(shard) }

func (a *Applied) read(number int) (index, term uint64) {
	slot := &a.slots[number]
	slot.mu.Lock()
	defer slot.mu.Unlock()
	return slot.index, slot.term
}

// raise writes a slot, unless it already has that index or a higher one.
func (a *Applied) raise(number int, index, term uint64) (raised bool, err error) {
	slot := &a.slots[number]
	slot.mu.Lock()
	defer slot.mu.Unlock()
	if index <= slot.index {
		return false, nil
	}
	err = a.set(number, index, term)
	return err == nil, err
}

// set writes a slot, whose mutex the caller holds.
func (a *Applied) set(number int, index, term uint64) error {
	slot := &a.slots[number]
	encodeSlot(&slot.encoded, a.owner(number), number, index, term)
	if err := a.write(slot.encoded[:], number*appliedSlotBytes); err != nil {
		return err
	}
	slot.index, slot.term = index, term
	return nil
}

func (a *Applied) write(b []byte, offset int) error {
	if a.simulated != nil {
		a.simulated.BeforeWrite(a.file.Name(), int64(offset), len(b))
	}
	_, err := a.file.WriteAt(b, int64(offset))
	return err
}

func (a *Applied) sync() error {
	if a.simulated != nil {
		return a.simulated.SyncFile(a.file.Name(), a.syncFile)
	}
	return a.syncFile()
}

func (a *Applied) syncFile() error { return durable.SyncData(a.file) }

// unlessFull ignores the error of a full disk, on which a node must still apply the entries that free space.
func unlessFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	return err
}

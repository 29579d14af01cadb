package raftlog

import (
	"syscall"
	"testing"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// noRoomAhead is a disk with room for records, but not for a whole segment.
type noRoomAhead struct{ types.VFS }

func (d noRoomAhead) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := d.VFS.Create(dir, name, 0)
	if err != nil || size == 0 {
		return f, err
	}
	f.Close()
	return nil, syscall.ENOSPC
}

func TestASegmentNeedsNoRoomInAdvance(t *testing.T) {
	for name, files := range map[string]segmentFiles{
		"it does not fit":        {VFS: noRoomAhead{walfs.New()}},
		"it would leave nothing": {VFS: walfs.New(), fits: func(int64) bool { return false }},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := files.Create(t.TempDir(), "segment", minSegmentBytes)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			got := make([]byte, 100)
			if _, err := f.WriteAt([]byte("record"), 0); err != nil {
				t.Fatal(err)
			}
			if n, _ := f.ReadAt(got, 0); string(got[:n]) != "record" {
				t.Errorf("the segment has %q, want only its record", got[:n])
			}
		})
	}
}

func TestCarryingIsLimitedOnAFullDisk(t *testing.T) {
	journal := tally{first: 7, sizes: []uint32{1000, 1000, 1000, 1000}, live: []uint32{0, 100, 100, 1000}}
	for maxCarried, want := range map[int64]int{0: 1, 199: 2, 200: 3, 5000: 3} {
		if got := journal.within(maxCarried).deletable(1 << 20); got != want {
			t.Errorf("carrying at most %d bytes: got %d records to delete, want %d", maxCarried, got, want)
		}
	}
}

package space

import (
	"fmt"
	"math"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A new TTL writes its value again, and a compaction later removes the old copy. Operators set TTLs to get out of
// a full disk, so these copies may use the space between full and exhausted.

// roomForCopies returns how many bytes one write may copy: half of what the disk can take before it is exhausted,
// because other shards write too.
func (d *Disk) roomForCopies() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.Status().Size == 0 { // the file system does not tell
		return math.MaxInt64
	}
	return max(d.room-d.limits.exhaustedBelow(), 0) / 2
}

// CheckCopies returns kv.ErrNoSpace if this node has no room for so many bytes of copies, or if exhausted disks
// keep a shard from storing them on a majority of its voters. It calls voters only if some node is full.
func (p *Peers) CheckCopies(voters func() []sharding.NodeID, bytes int64) error {
	if room := p.Disk.roomForCopies(); bytes > room {
		return fmt.Errorf("%w: new TTLs write their values again, which takes %d bytes, and node %s has room for %d; reads and deletes still work",
			kv.ErrNoSpace, bytes, p.Self, room)
	}
	if p.reports.Load() == nil || p.hasMajority(voters(), func(node sharding.NodeID) bool { return !p.Exhausted(node) }) {
		return nil
	}
	return p.CheckRoom(voters)
}

package replica

import (
	"fmt"
	"math"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/sharding"
)

// A compaction needs some free space before it frees any. If the disk has none and the reserve is used up, only the
// journal has space to give. The usual snapshots cannot truncate it then, because they flush the store and wait for
// entries that have no room. But at a start, all that the store has applied is durable already.

// carriedShare is the fraction of the free space that truncating the journal may use. A compaction may need the rest.
const carriedShare = 4

// TrimJournal removes from the journal all entries of data shards that the store has. It must be called after
// ReplaySplits, and before the replica of any data shard is opened.
func (s *Set) TrimJournal() error {
	for _, number := range s.cfg.Logs.Shards() {
		if err := s.trimLog(sharding.Shard(number)); err != nil {
			return fmt.Errorf("trim the log of shard %d: %w", number, err)
		}
	}
	for { // each round makes room to carry more entries forward in the next
		freed, err := s.cfg.Logs.Reclaim(s.maxCarried())
		if err != nil || freed <= 0 {
			return err
		}
	}
}

// maxCarried returns how many bytes of live entries the journal may write again in order to free older ones.
func (s *Set) maxCarried() int64 {
	if s.cfg.Disk == nil {
		return math.MaxInt64
	}
	return s.cfg.Disk.Free() / carriedShare
}

func (s *Set) trimLog(shard sharding.Shard) error {
	r, err := s.unopened(shard)
	if r == nil || r.held() != nil {
		return err
	}
	return r.snapshots.TakeStored()
}

// unopened returns the replica of a data shard without starting it, or nil if the store has no
// intact one.
func (s *Set) unopened(shard sharding.Shard) (*Replica, error) {
	if here, err := s.cfg.Store.Holds(shard); !here || shard == sharding.Meta {
		return nil, err
	}
	data, err := s.cfg.Store.Data(shard)
	if err != nil {
		return nil, err
	}
	r := s.newReplica(&sharding.Group{Shard: shard}, data)
	r.data = data
	if lost, err := datadir.LogDamage(r.votes); err != nil || lost != "" || data.Damage() != nil {
		return nil, err
	}
	if err := r.snapshots.Recover(); err != nil {
		return nil, err
	}
	return r, nil
}

package replica

import (
	"fmt"

	"github.com/manykv/manykv/sharding"
)

// A compaction needs some free space before it frees any. If the disk has none and the reserve is used up, only the
// journal has space to give. The usual snapshots cannot truncate it then, because they flush the store and wait for
// entries that have no room. But at a start, all that the store has applied is durable already.

// TrimJournal removes from the journal all entries of data shards that the store has, and returns the number of bytes
// freed. It must be called after ReplaySplits, and before the replica of any data shard is opened.
func (s *Set) TrimJournal() (freed int64, err error) {
	for _, number := range s.cfg.Logs.Shards() {
		shard := sharding.Shard(number)
		if shard == sharding.Meta {
			continue
		}
		if err := s.trimLog(shard); err != nil {
			return 0, fmt.Errorf("trim the log of shard %d: %w", shard, err)
		}
	}
	for { // each round makes room to carry more entries forward in the next
		more, err := s.cfg.Logs.ReclaimWithin(s.cfg.Free() / 2)
		if err != nil || more <= 0 {
			return freed, err
		}
		freed += more
	}
}

func (s *Set) trimLog(shard sharding.Shard) error {
	if here, err := s.cfg.Store.Holds(shard); !here {
		return err
	}
	data, err := s.cfg.Store.Data(shard)
	if err != nil {
		return err
	}
	r := s.newReplica(&sharding.Group{Shard: shard}, data)
	r.data = data
	if r.held() != nil {
		return nil //nolint:nilerr // its log is still needed
	}
	if err := r.snapshots.Recover(); err != nil {
		return err
	}
	return r.snapshots.TakeStored()
}

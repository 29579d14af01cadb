package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// A child runs before its state is flushed, since a flush of a busy store takes up to a second. Until the
// next flush, the parent's log stands in for that state:
//
//   - The log is durable up to the split, because no machine gets ahead of its log (raftlog.AsyncLog).
//   - The child's note proves that the split was committed, and so were all entries before it.
//   - A log loses committed entries only after a flush: when its replica takes a
//     snapshot, installs one, or is dropped. That flush includes the child's state, because a split
//     bypasses the write buffer.
//
// So after a crash, a child has its state, or ReplaySplits can create it again.

// ReplaySplits restores the state of children that a crash has left without one. It must be called before
// any replica is opened or dropped.
func (s *Set) ReplaySplits() error {
	replayed := false
	// A child has a higher number than its parent, which may need a replay itself.
	for child := sharding.Shard(1); child <= sharding.ShardLimit; child++ {
		note, err := datadir.ReadSnapshotNote(s.cfg.Votes.Shard(uint32(child)), datadir.KeySnapshot)
		if err != nil || note == nil {
			continue // a damaged note is reported when its replica is opened
		}
		did, err := s.replaySplit(child, note.Index)
		if err != nil && !fsm.IsDamage(err) && !errors.Is(err, raftlog.ErrLost) {
			return fmt.Errorf("restore the first state of shard %d: %w", child, err)
		}
		replayed = replayed || did || err != nil
	}
	if !replayed {
		return nil
	}
	s.cfg.reach("cluster.birth.replayed")
	return s.cfg.Store.Flush() // a replica that starts takes its state for durable, and may trim its log
}

// replaySplit applies the log of a child's parent up to the entry with which the child began, unless the
// child has a state. If no log leads there, the child has lost its state, and is quarantined.
func (s *Set) replaySplit(child sharding.Shard, splitIndex uint64) (did bool, err error) {
	if here, err := s.cfg.Store.Holds(child); here || err != nil {
		return false, err
	}
	for _, shard := range s.cfg.Logs.Shards() {
		var l raft.Log
		err := s.cfg.Logs.Shard(shard).GetLog(splitIndex, &l)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) && !errors.Is(err, raftlog.ErrLost) {
			return false, err
		}
		if c, _, ok := splitOf(datadir.EntryOf(&l).Command); ok && c == child {
			return s.replayParent(sharding.Shard(shard), child, splitIndex)
		}
	}
	return false, nil
}

func (s *Set) replayParent(parent, child sharding.Shard, splitIndex uint64) (did bool, err error) {
	data, err := s.cfg.Store.Data(parent)
	if err != nil {
		return false, err
	}
	log, next := s.cfg.Logs.Shard(uint32(parent)), data.Position().Index+1
	if first, err := log.FirstIndex(); err != nil || first > next || next > splitIndex {
		return false, err
	}
	s.cfg.Logger.Info("applying the log up to a split", "shard", parent, "child", child, "from", next, "to", splitIndex)
	apply := func(entries []fsm.Entry) []fsm.Result {
		for i := range entries {
			if c, servers, ok := splitOf(entries[i].Command); ok && c != child {
				entries[i].Childless = !s.hostsChild(c, servers)
			}
		}
		return data.Apply(entries)
	}
	for data.Position().Index < splitIndex {
		if err := replayStep(log, data, splitIndex, apply); err != nil {
			return false, fmt.Errorf("shard %d: %w", parent, err)
		}
	}
	return true, nil
}

// lacksFirstState reports whether a child still needs the state with which it began at an entry. That
// happens if its parent was unreadable during ReplaySplits. The child's repair then finds the state.
func (s *Set) lacksFirstState(child sharding.Shard, splitIndex uint64) bool {
	note, err := datadir.ReadSnapshotNote(s.cfg.Votes.Shard(uint32(child)), datadir.KeySnapshot)
	if err != nil || note == nil || note.Index != splitIndex {
		return false
	}
	here, err := s.cfg.Store.Holds(child)
	return err == nil && !here
}

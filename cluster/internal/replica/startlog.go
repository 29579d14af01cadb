package replica

import (
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/raftlog"
)

// startLog is a replica's log with a shortcut for Raft's start. raft.NewRaft reads every entry after the
// snapshot, in order, only to find configurations. All shards share the journal's records, so a node would read
// its whole journal again for each shard. Instead, that scan gets placeholders for the other entries.
type startLog struct {
	raft.LogStore
	stored *raftlog.Shard
	last   uint64        // the scan ends here, with a real entry
	next   atomic.Uint64 // the index that the scan reads next
}

// newStartLog wraps the log that Raft uses. covered is the last index of the snapshot.
func newStartLog(log raft.LogStore, stored *raftlog.Shard, covered uint64) (*startLog, error) {
	last, err := stored.LastIndex()
	l := &startLog{LogStore: log, stored: stored, last: last}
	l.next.Store(covered + 1)
	return l, err
}

// GetLog returns the entry at an index, or a placeholder to the scan.
func (l *startLog) GetLog(index uint64, e *raft.Log) error {
	if index < l.last && l.next.CompareAndSwap(index, index+1) && !l.stored.MayBeConfiguration(index) {
		*e = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return l.LogStore.GetLog(index, e)
}

// mustBeScanned is called after raft.NewRaft. A version of Raft that scans differently would
// take placeholders for entries later.
func (l *startLog) mustBeScanned() {
	if next := l.next.Load(); next < l.last {
		panic(fmt.Sprintf("replica: Raft scanned its log only before entry %d of %d", next, l.last))
	}
}

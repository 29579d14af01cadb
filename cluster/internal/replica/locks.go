package replica

import (
	"sync"

	"github.com/manykv/manykv/sharding"
)

// shardLocks has a lock for each shard, which is held while its replica is added to the set, removed or dropped,
// and while its parent applies the split. That can take a flush, for which the child of another shard's split must
// not wait.
type shardLocks struct {
	mu       sync.Mutex // guards the fields below
	unlocked *sync.Cond
	held     map[sharding.Shard]bool
	closed   bool
}

func newShardLocks() *shardLocks {
	l := &shardLocks{held: make(map[sharding.Shard]bool)}
	l.unlocked = sync.NewCond(&l.mu)
	return l
}

// lock locks a shard. closed means that no more replicas may be opened.
func (l *shardLocks) lock(shard sharding.Shard) (closed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.held[shard] {
		l.unlocked.Wait()
	}
	l.held[shard] = true
	return l.closed
}

func (l *shardLocks) unlock(shard sharding.Shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.held, shard)
	l.unlocked.Broadcast()
}

// close waits until no shard is locked, and marks the locks as closed for later callers.
func (l *shardLocks) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for len(l.held) > 0 {
		l.unlocked.Wait()
	}
}

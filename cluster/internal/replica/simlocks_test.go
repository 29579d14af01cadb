package replica_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// locks is a client that writes keys with a TTL, and checks that none of them can expire early.
type locks struct {
	c *probedCluster

	mu    sync.Mutex
	taken []takenLock
}

// takenLock is an acknowledged write of a key with lockTTL.
type takenLock struct {
	key    string
	shard  sharding.Shard
	asked  time.Time
	expiry uint64 // in shard time
}

// take writes a new key through a leader. The write may fail.
func (l *locks) take(r *replica.Replica) {
	k := takenLock{shard: r.Shard(), asked: time.Now()}
	for i := 0; k.key == "" || l.c.newestMap().ShardOfKey(1, k.key) != r.Shard(); i++ {
		k.key = fmt.Sprint("lock ", k.asked.UnixNano(), " ", i)
	}
	ctx, cancel := context.WithTimeout(l.c.t.Context(), time.Second)
	defer cancel()
	wait, err := r.Propose(ctx, [][]byte{codec.AppendSetFor(nil, codec.Origin{}, 1, lockTTL, []kv.Pair{{Key: k.key, Value: []byte("held")}})})
	testkit.Must(l.c.t, err)
	if results := wait(ctx); len(results) == 0 || results[0].Outcome != kv.OutcomeApplied {
		return
	}
	if r.Data().Get(1, []string{k.key}, func(_ int, p fsm.Pair) error { k.expiry = p.End; return nil }) != nil {
		return // a split has just moved the key
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken = append(l.taken, k)
}

// check fails if a replica has used up more of a lock's TTL than has passed since the lock was requested. Sessions
// age by the same time.
func (l *locks) check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken = slices.DeleteFunc(l.taken, func(k takenLock) bool { // reports each lock once
		s := max(k.shard, l.c.newestMap().ShardOfKey(1, k.key)) // a child has a higher number than its parent
		for _, n := range l.c.all() {
			r := n.set.Get(s)
			if r == nil {
				continue
			}
			left := time.Duration(k.expiry-r.Machine().Time()) * time.Millisecond
			if early := lockTTL - time.Since(k.asked) - left; early > 0 {
				l.c.t.Errorf("%q expires %v early in shard %d on %s", k.key, early, s, n.id)
				return true
			}
		}
		return false
	})
}

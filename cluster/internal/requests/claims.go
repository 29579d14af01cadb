package requests

import (
	"context"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// claimTime limits how long a claim waits for earlier writes. It lasts at most twice as long, because its holder may have
// died, and coordinators take writes that wait for a second as a sign of overload.
const claimTime = 400 * time.Millisecond

// claims lets one caller at a time read and change some keys of a shard, while other writes to these keys wait
// (coordinator/claim.go). Nothing here is needed for safety.
type claims struct {
	mu     sync.Mutex
	holder *claim  // nil if there is none
	writes *writes // those that have arrived since the last claim began; nil before the first
}

type claim struct {
	id     uint64
	hashes map[uint64]bool // the hashes of its keys; guarded by claims.mu
	ended  chan struct{}
	expiry *time.Timer
}

// writes counts writes in progress. claims.mu guards it.
type writes struct {
	count int
	done  chan struct{} // closed when count is 0; nil unless a claim waits for that
}

// take claims keys, and waits for the writes that may still change them. It adds them if the claim already exists.
func (cs *claims) take(ctx context.Context, id, bucket uint64, keys []string) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for cs.holder != nil && cs.holder.id != id {
		if !cs.await(ctx, cs.holder.ended) {
			return
		}
	}
	if cs.holder == nil {
		cs.holder = &claim{id: id, hashes: make(map[uint64]bool, len(keys)), ended: make(chan struct{})}
	}
	c, earlier := cs.holder, cs.writes
	for _, key := range keys {
		c.hashes[sharding.HashString(bucket, key)] = true
	}
	if c.expiry != nil { // the writes since it began may be waiting for it
		return
	}
	c.expiry = time.AfterFunc(2*claimTime, func() { cs.end(id) })
	cs.writes = nil
	if earlier != nil && earlier.count > 0 {
		ctx, cancel := context.WithTimeout(ctx, claimTime)
		defer cancel()
		earlier.done = make(chan struct{})
		cs.await(ctx, earlier.done)
	}
}

// await unlocks mu until a channel is closed. It returns false if ctx ends first.
func (cs *claims) await(ctx context.Context, closed <-chan struct{}) bool {
	cs.mu.Unlock()
	defer cs.mu.Lock()
	select {
	case <-closed:
		return true
	case <-ctx.Done():
		return false
	}
}

// end ends a claim, unless it has ended already.
func (cs *claims) end(id uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.holder; c != nil && c.id == id {
		cs.holder = nil
		close(c.ended)
		c.expiry.Stop()
	}
}

// enter counts a write, which then waits if it names a key of another's claim. The next claim waits for it, so claims cannot
// starve writers either. The caller must call leave when the write has been applied.
func (cs *claims) enter(ctx context.Context, id uint64, p *wire.Part) *writes {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.writes == nil {
		cs.writes = new(writes)
	}
	counted := cs.writes
	counted.count++
	if c := cs.holder; c != nil && c.id != id && c.covers(p.Commands) {
		cs.await(ctx, c.ended)
	}
	return counted
}

func (cs *claims) leave(counted *writes) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	counted.count--
	if counted.count == 0 && counted.done != nil {
		close(counted.done)
	}
}

// covers reports whether commands name one of the claim's keys.
func (c *claim) covers(commands [][]byte) bool {
	for _, command := range commands {
		w, err := codec.DecodeWrite(command)
		if err != nil {
			continue
		}
		if w.Piece != nil && w.Piece.Offset > 0 { // it does not show the keys of its change
			return true
		}
		for key, _, ok := w.Next(); ok; key, _, ok = w.Next() {
			if c.hashes[sharding.Hash(w.Bucket, key)] {
				return true
			}
		}
	}
	return false
}

// claim takes or ends the claim of a read in the shards that this node leads.
func (s *Server) claim(ctx context.Context, q *wire.Request) {
	for i := range q.Parts {
		p := &q.Parts[i]
		switch r := s.cfg.Replicas.Serving(p.Shard); {
		case r == nil || !r.Leads():
		case q.Unclaim:
			s.claims[p.Shard].end(q.Claim)
		default:
			s.claims[p.Shard].take(ctx, q.Claim, q.Bucket, p.Keys)
		}
	}
}

package raftnet

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// A follower that cannot keep up needs one snapshot after another. Its leaders would read their
// shards all the time, keep long logs for it, and have no slot left for the
// snapshots of healthy nodes. So slow nodes share one slot, and a replica that has received a
// snapshot waits before it gets the next. Neither rule applies if its group needs it for a majority.
//
// Entries are not held back: a slow follower that can keep up remains a complete copy.

const (
	// minSnapshotPause is the shortest pause between two snapshots for a replica on a slow node.
	minSnapshotPause = time.Minute
	// snapshotPauseFactor is how many times as long as the last snapshot took the pause lasts. That
	// includes its wait for the slot, so the pause grows with the number of shards.
	snapshotPauseFactor = 4
	// slowPeerTick is how often a waiting snapshot checks whether it still has to wait.
	slowPeerTick = 100 * time.Millisecond
)

// errPostponed makes Raft offer its newest snapshot, since the log may no longer follow the old one.
var errPostponed = errors.New("postponed because the follower is slow")

// canWait reports whether a follower is slow, and a majority without it accepts entries. Raft sends
// even an idle follower several requests per appendTimeout, until it stops leading.
func (g *Group) canWait(target raft.ServerAddress) bool {
	if node, _ := Node(target); !g.net.cfg.Slow(node) {
		return false
	}
	voters := g.net.cfg.LogState(g.shard).Voters
	g.mu.Lock()
	defer g.mu.Unlock()
	active := 0
	for _, id := range voters {
		server := raft.ServerAddress(id)
		if server == g.net.cfg.Self || server != target && time.Since(g.follower(server).acknowledged) < appendTimeout {
			active++
		}
	}
	return active > len(voters)/2
}

// pausesSnapshots reports whether a follower's next snapshot is not due yet.
func (g *Group) pausesSnapshots(target raft.ServerAddress) bool {
	g.mu.Lock()
	next := g.follower(target).nextSnapshot
	g.mu.Unlock()
	return time.Now().Before(next) && g.canWait(target)
}

// paceSnapshot waits until a follower may get a snapshot. Unless it fails, done must follow the
// attempt. Failing at once would start Raft's back-off, and delay a follower that becomes needed.
func (g *Group) paceSnapshot(target raft.ServerAddress) (done func(installed bool), err error) {
	g.noteSnapshot(target)
	for g.pausesSnapshots(target) {
		if !g.sleep(slowPeerTick) {
			return nil, raft.ErrTransportShutdown
		}
		err = errPostponed
	}
	if err != nil {
		return nil, err
	}
	for began := time.Now(); g.canWait(target); {
		if g.net.sendingSlow.CompareAndSwap(false, true) {
			return func(installed bool) { g.endSlowSnapshot(target, time.Since(began), installed) }, nil
		}
		if !g.sleep(slowPeerTick) {
			return nil, raft.ErrTransportShutdown
		}
	}
	return func(bool) {}, nil
}

// endSlowSnapshot frees the slot. A failed attempt starts no pause, so that it can be resumed.
func (g *Group) endSlowSnapshot(target raft.ServerAddress, took time.Duration, installed bool) {
	g.net.sendingSlow.Store(false)
	if installed {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.follower(target).nextSnapshot = time.Now().Add(max(minSnapshotPause, snapshotPauseFactor*took))
	}
}

package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// A fixed limit on work that waits for a disk is too long for fast disks, or too short for slow ones. So limits grow with
// the syncs that this node and its peers have measured. Raft's own timers start no election (poll.go).

const (
	// raftTimeout is Raft's three time-outs. They end a leadership transfer, and the leadership of a process that has not
	// run for so long. It exceeds the longest stall that causes no election by the time between two heartbeats, a fifth of it.
	raftTimeout = 2700 * time.Millisecond
	// TransferTimeout is how long Raft tries to transfer a leadership.
	TransferTimeout = raftTimeout
	// unlimitedTimeout replaces raftTimeout for a joining replica. Raft would elect itself if its old entries name it as the only voter.
	unlimitedTimeout = 10 * 365 * 24 * time.Hour
	// patientSyncs is how many syncs a request may wait for: those of the requests before it, of a new term, and its own.
	patientSyncs = 8
)

// Configure sets Raft's time-outs. The group changes them later, so nothing else may reload Raft's configuration.
func (g *Group) Configure(cfg *raft.Config) {
	cfg.LeaderLeaseTimeout = raftTimeout
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = g.heartbeatTimeout(), g.heartbeatTimeout()
}

func (g *Group) heartbeatTimeout() time.Duration {
	if g.abstains.Load() {
		return unlimitedTimeout
	}
	return raftTimeout
}

func (g *Group) setElectionTimeout(timeout time.Duration) {
	l := g.local.Load()
	if l == nil {
		return
	}

	g.reloading.Lock()
	defer g.reloading.Unlock()
	cfg := l.raft.ReloadableConfig()
	cfg.HeartbeatTimeout = g.heartbeatTimeout()
	cfg.ElectionTimeout = max(timeout, cfg.HeartbeatTimeout)
	if err := l.raft.ReloadConfig(cfg); err != nil {
		g.net.cfg.Logger.Error("could not change the election time-out", "shard", g.shard, "error", err)
	}
}

// Patience extends a limit for work on fast disks by the time that it needs on the slowest disk of this node and its peers.
func (n *Net) Patience(limit time.Duration) time.Duration {
	slowest := n.cfg.Syncs().Last
	for _, p := range n.allPeers() {
		slowest = max(slowest, p.record.lastSync())
	}
	return limit + patientSyncs*slowest
}

// timeLeft returns how much longer a request waits for its answer. For entries, that keeps growing while a sync of
// either node is pending. The caller holds the group's mu.
func (c *request) timeLeft() time.Duration {
	g, left := c.group, c.timeout-time.Since(c.sent)
	if c.kind != kindAppendEntries {
		return left
	}
	return left + patientSyncs*max(g.net.cfg.Syncs().longest(), g.follower(c.target).beat.sync)
}

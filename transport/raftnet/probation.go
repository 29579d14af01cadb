package raftnet

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/health"
)

// A node that freezes again and again would get its leaderships back in between, and stop writes each time. So a node that
// has fallen silent is on probation. Each of its peers decides that from the beats, because the silent node may
// have led the meta group. A restart does not count: package health recognises crash loops.

// beatRecord is what the beats of a node have shown.
type beatRecord struct {
	mu          sync.Mutex
	process     uint64
	last        time.Time // when the last beat arrived
	steadySince time.Time // since when they have arrived without a silence
	syncs       SyncTimes
	lateness    time.Duration
	stalled     bool // the last beat reported a disk that hangs
	probation   health.Probation
}

// OnProbation reports whether a node has recently fallen silent, and should not be given leaderships without need.
func (n *Net) OnProbation(node string) bool {
	p := n.knownPeer(node)
	if p == nil {
		return false
	}
	p.record.mu.Lock()
	defer p.record.mu.Unlock()
	return p.record.probation.Lasts(time.Now())
}

func (n *Net) noteBeat(src raft.ServerAddress, b *nodeBeat, s sign) {
	node, _ := Node(src) // Receive has checked it
	p := n.knownPeer(node)
	if p == nil {
		return
	}

	if silentSince, relapsed := p.record.add(b, s); relapsed && n.hasHeardOthers(p, silentSince) {
		p.record.mu.Lock()
		length := p.record.probation.Relapse(s.at)
		p.record.mu.Unlock()
		n.cfg.Logger.Info("a node fell silent or its disk stalled, so it gets no leaderships for a while", "node", node, "for", length)
	}
}

// add records a beat, and reports whether it ends a silence or begins a stall, and since when.
func (r *beatRecord) add(b *nodeBeat, s sign) (since time.Time, relapsed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	stalled := s.stall > maxSilence
	switch {
	case s.at.Sub(r.last) > maxSilence:
		since, relapsed = r.last, r.process == b.process
		r.steadySince = s.at
	case stalled && !r.stalled:
		since, relapsed = s.at.Add(-s.stall), true
	}
	r.process, r.last, r.syncs, r.lateness, r.stalled = b.process, s.at, b.syncs, b.lateness, stalled
	return since, relapsed
}

// hasHeardOthers reports whether another node's beats have kept arriving. If not, this node may have been the silent one.
func (n *Net) hasHeardOthers(silent *peer, since time.Time) bool {
	for _, p := range n.allPeers() {
		if p != silent && p.record.isSteady(since) {
			return true
		}
	}
	return false
}

func (r *beatRecord) isSteady(since time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.last) <= maxSilence && !r.steadySince.After(since)
}

// lastSync returns how long the node's last sync took, or 0 if the node is silent.
func (r *beatRecord) lastSync() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > maxSilence {
		return 0
	}
	return r.syncs.Last
}

func (r *beatRecord) timerLateness() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lateness
}

package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// A number of entries says little about how long a follower needs for them, so a leader measures lag
// in time: a follower lags if it lacks an entry that was committed maxLag ago. Uncommitted entries
// don't count, so an overloaded or stalled leader does not blame the majority that it commits with. Nor does a leader
// blame a follower for syncs that are no slower than its own.

const (
	// maxLag is many round trips and syncs, and about as long as an election interrupts writes.
	maxLag = time.Second
	// maxNearLag separates a follower on a slow link or disk from one with a backlog. It is a few times
	// appendTimeout, the longest response time on fast disks.
	maxNearLag = 5 * time.Second
	// lagSyncs is how many syncs a follower may be behind the fastest one: that of earlier entries, and its own.
	lagSyncs = 2
	// commitSamples is about how many samples a commitHistory has.
	commitSamples = 10
)

// Lag says whether a follower could help to commit a new entry.
type Lag int

// The states of a follower, as its leader sees them.
const (
	LagUnknown    Lag = iota // the term is too young to tell
	KeepsUp                  // it could acknowledge a new entry within about a second
	Lags                     // it needs older entries first, or does not answer
	NeedsSnapshot            // it receives a snapshot, or waits for one
)

// Follower is what a leader has measured of a follower in its term.
type Follower struct {
	Lag     Lag
	Near    bool   // it answers, and lacks at most the commits of the last few seconds
	Matched uint64 // the last entry that it has acknowledged
}

// commitHistory has a leader's recent commit indexes, oldest first.
type commitHistory struct {
	span    time.Duration // how far back it reaches
	samples []commitSample
}

type commitSample struct {
	at    time.Time
	index uint64
}

// add records a commit index, and forgets the samples that due no longer needs.
func (h *commitHistory) add(now time.Time, index uint64, syncs func() SyncTimes) {
	last := h.samples[len(h.samples)-1]
	if index <= last.index || now.Sub(last.at) < h.span/commitSamples {
		return // Raft repeats the index, even in an idle group
	}

	h.samples = append(h.samples, commitSample{now, index})
	needed := h.span + lagSyncs*syncs().Last
	for now.Sub(h.samples[1].at) >= needed {
		h.samples = h.samples[1:]
	}
}

// due returns the commit index of one span ago, or up to allowance earlier if the samples reach that far. It is unknown
// if the term began less than a span ago.
func (h *commitHistory) due(now time.Time, allowance time.Duration) (index uint64, known bool) {
	if len(h.samples) == 0 || now.Sub(h.samples[0].at) < h.span {
		return 0, false
	}

	index = h.samples[0].index
	for _, s := range h.samples {
		if now.Sub(s.at) >= h.span+allowance {
			index = s.index
		}
	}
	return index, true
}

// noteAppend records the commit index of a request that this leader sends. The caller holds mu.
func (g *Group) noteAppend(req *raft.AppendEntriesRequest, now time.Time) {
	if heartbeat(req) || req.Term < g.ledTerm || req.Term == 0 {
		return
	}
	if req.Term == g.ledTerm {
		g.commits.add(now, req.LeaderCommitIndex, g.net.cfg.Syncs)
		g.oldCommits.add(now, req.LeaderCommitIndex, g.net.cfg.Syncs)
		return
	}
	// A new leader may not know the commit index. Its first request follows the log that it has
	// inherited, and it commits nothing until a majority has that log.
	g.ledTerm = req.Term
	g.commits = commitHistory{span: maxLag, samples: []commitSample{{now, req.PrevLogEntry}}}
	g.oldCommits = commitHistory{span: maxNearLag, samples: []commitSample{{now, req.PrevLogEntry}}}
	for _, f := range g.followers {
		f.matched, f.needsSnapshot = 0, false
	}
}

// noteAnswer records what an answer says about a follower's log. The caller holds mu.
func (g *Group) noteAnswer(c *request, answer any) {
	resp, ok := answer.(*raft.AppendEntriesResponse)
	if !ok || c.term != g.ledTerm {
		return
	}
	f := g.follower(c.target)
	if resp.Success {
		f.matched, f.needsSnapshot = max(f.matched, c.prev, c.last), false
	} else {
		f.matched = min(f.matched, resp.LastLog) // a replica that is rebuilt loses its log
	}
}

// noteSnapshot records that Raft wants to send a follower a snapshot.
func (g *Group) noteSnapshot(target raft.ServerAddress) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.follower(target).needsSnapshot = true
}

// Follower returns the state of a follower. It is the zero value unless this replica has led the term.
func (g *Group) Follower(term uint64, target raft.ServerAddress) Follower {
	g.mu.Lock()
	defer g.mu.Unlock()
	if term != g.ledTerm {
		return Follower{}
	}
	f := g.follower(target)
	return Follower{Lag: g.lag(f, &g.commits), Near: g.lag(f, &g.oldCommits) == KeepsUp, Matched: f.matched}
}

// lag compares a follower with the oldest commit index of a history. The caller holds mu.
func (g *Group) lag(f *followerState, commits *commitHistory) Lag {
	allowance := lagSyncs * min(g.net.cfg.Syncs().Last, f.beat.sync)
	switch due, known := commits.due(time.Now(), allowance); {
	case f.needsSnapshot:
		return NeedsSnapshot
	case !known:
		return LagUnknown
	case f.matched < due || g.isSilent(f, allowance):
		return Lags
	}
	return KeepsUp
}

// isSilent reports whether a follower has stopped acknowledging requests while another has not. That
// matters even if it has missed nothing: after failed requests, Raft waits before it sends the
// follower entries again. The caller holds mu.
func (g *Group) isSilent(f *followerState, allowance time.Duration) bool {
	for _, other := range g.followers {
		if other.acknowledged.Sub(f.acknowledged) > appendTimeout+allowance {
			return true
		}
	}
	return false
}

package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// Only silence starts an election. A replica follows the server that it last heard leading, or being elected, in a
// current term. It gives that server up when it has been silent for maxSilence, or when its beats no longer name the term.
// A server names its term only while it hears a majority, and a leader that hears none resigns.
//
// None of this affects safety, which rests on Raft's terms and votes, and on promise.go.

const (
	// maxSilence is the longest stall that causes no election, 2 s, plus the time between two beats, and a margin.
	maxSilence = 2*time.Second + 2*beatInterval
	// mixedSilence replaces it while the cluster has nodes of 1.6.0, whose followers give up a leader after 1 to 3 s.
	mixedSilence = 1500 * time.Millisecond
	// stallFactor is how many times longer than this node's syncs another node's may take before that counts as silence.
	// If all disks are slow, another leader would be no faster.
	stallFactor = 4
	// maxOmissions is how many beats in a row may lack a term. A single one may have been built just before the election.
	maxOmissions = 2
	// beatsEnded is the time without a beat after which a server's other messages count as signs of life again.
	beatsEnded = 5 * beatInterval
)

// sign is what the last beat of a server has said.
type sign struct {
	at    time.Time
	sync  time.Duration // how long its syncs take
	stall time.Duration // for how long its disk has kept it from working, unlike this node's
}

// followed is the server that a replica follows: a leader, or a candidate that has asked for its vote.
type followed struct {
	server    raft.ServerAddress // "" until there has been one
	term      uint64
	heard     time.Time // when it last showed that it can work in that role; zero once it has given the role up
	omissions int
}

func (n *Net) maxSilence() time.Duration {
	if n.cfg.Mixed() {
		return mixedSilence
	}
	return maxSilence
}

// hearBeat records a beat. term is the one that it names for this group, and runs says whether it has the group at all.
func (g *Group) hearBeat(src raft.ServerAddress, s sign, term uint64, runs bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if runs {
		f := g.follower(src)
		f.heard, f.beat = s.at, s
	}

	switch h := &g.followed; {
	case term != 0 && term >= g.currentTerm():
		*h = followed{server: src, term: term, heard: s.at.Add(-s.stall)}
	case h.server == src:
		h.omissions++
		if h.omissions >= maxOmissions {
			h.heard = time.Time{}
		}
	}
}

// hearRequest records a request when it arrives, however long it then waits for Raft.
func (g *Group) hearRequest(in *incoming) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, f := time.Now(), g.follower(in.source)
	beats := now.Sub(f.beat.at) < beatsEnded
	f.heard = now
	if beats {
		in.arrived = now
	}

	var term uint64
	switch req := in.command.(type) {
	case *raft.AppendEntriesRequest:
		term = req.Term
	case *raft.RequestVoteRequest:
		term = req.Term
	case *raft.RequestPreVoteRequest:
		f.polled, f.last = now, position{req.LastLogTerm, req.LastLogIndex}
		if g.followed.server == in.source {
			g.followed.heard = time.Time{}
		}
	}

	// A leader whose disk hangs still sends requests, so only its beats keep it in its role.
	needsBeat := beats && g.followed.server == in.source && g.followed.term == term
	if term != 0 && term >= g.currentTerm() && !needsBeat {
		g.followed = followed{server: in.source, term: term, heard: now}
	}
}

// currentTerm returns Raft's term, or 0 before Bind.
func (g *Group) currentTerm() uint64 {
	if l := g.local.Load(); l != nil {
		return l.raft.CurrentTerm()
	}
	return 0
}

// follows reports whether the replica hears a leader or a candidate of a term, or of a later one.
func (g *Group) follows(term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.followed.term >= term && time.Since(g.followed.heard) <= g.net.maxSilence()
}

// leaderIsFading reports whether a promise that is made now could outlast the silence that ends a leadership.
func (g *Group) leaderIsFading() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.followed.server != "" && time.Since(g.followed.heard) > g.net.maxSilence()-PromiseTime
}

// leaderless reports whether the group needs an election, as far as this replica knows.
func (g *Group) leaderless(l *local) bool {
	if l.raft.State() == raft.Leader || g.follows(l.raft.CurrentTerm()) {
		return false
	}
	return g.activeTerm(l, l.voters()) == 0
}

// activeTerm returns the term in which this replica leads a majority that it hears, or may still be elected. Otherwise
// it returns 0.
func (g *Group) activeTerm(l *local, voters []raft.ServerAddress) uint64 {
	term, state := l.raft.CurrentTerm(), l.raft.State()

	g.mu.Lock()
	defer g.mu.Unlock()
	heard := func(v raft.ServerAddress) bool { return g.hears(g.follower(v)) }
	switch {
	case state == raft.Leader && g.isMajority(voters, heard): // followers with stalled disks could not elect a better one
		return term
	case state == raft.Candidate && g.mayWin(term, voters):
		return term
	case g.awaitsCampaign(term + 1):
		return term + 1
	}
	return 0
}

// hears reports whether a server has not fallen silent. The caller holds mu.
func (g *Group) hears(f *followerState) bool { return time.Since(f.heard) <= g.net.maxSilence() }

// works is like hears, but also counts a stalled disk as silence.
func (g *Group) works(f *followerState) bool {
	return time.Since(f.heard)+f.beat.stall <= g.net.maxSilence()
}

// isMajority reports whether this replica and the other voters that count are a majority.
func (g *Group) isMajority(voters []raft.ServerAddress, counts func(raft.ServerAddress) bool) bool {
	n := 0
	for _, v := range voters {
		if v == g.net.cfg.Self || counts(v) {
			n++
		}
	}
	return n > len(voters)/2
}

// checkSilence makes a leader without a majority resign, and a replica without a leader seek one. It does not wait.
func (g *Group) checkSilence(l *local) {
	term := l.raft.CurrentTerm()
	switch {
	case l.raft.State() == raft.Leader:
		if g.activeTerm(l, l.voters()) == 0 {
			g.runAlone(func() { g.resign(term) })
		}
	case g.leaderless(l):
		g.runAlone(func() { g.poll(l) })
	}
}

// runAlone runs a task in the background, unless the last one is still running or the group has ended.
func (g *Group) runAlone(task func()) {
	if g.reacting.Swap(true) || !g.enter() {
		return
	}
	go func() {
		defer g.work.Done()
		defer g.reacting.Store(false)
		task()
	}()
}

// resign ends the leadership of a term, so that waiting writes fail and their clients look elsewhere.
func (g *Group) resign(term uint64) {
	g.net.cfg.Logger.Info("no majority answers: stepping down", "shard", g.shard, "term", term)
	g.forgetLeader(term)
}

// forgetLeader makes Raft a follower without a leader in a term, unless it has a later one. It does so with a heartbeat
// that names no leader. That changes neither vote nor log, so it cannot affect safety.
func (g *Group) forgetLeader(term uint64) {
	anonymous := &raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax, Term: term}
	_, _ = g.askRaft(anonymous, nil) // it fails only if the group has ended, which the next request notices
}

// forgetStaleLeader lets Raft vote, which it refuses while it knows a leader. Raft would forget a silent one later than
// this package does. And a candidate of hashicorp/raft (v1.7.3) can learn of a leader, remain a candidate, and never
// forget it: from any request while it campaigns without a pre-vote, and from a snapshot at any time.
func (g *Group) forgetStaleLeader(l *local) {
	term := l.raft.CurrentTerm() // read first, so that Raft ignores the heartbeat if it has moved on
	if leader, _ := l.raft.LeaderWithID(); leader == "" {
		return
	}
	if l.raft.State() == raft.Candidate || g.leaderless(l) {
		g.forgetLeader(term)
	}
}

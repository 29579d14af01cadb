package raftnet

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport"
)

// An election is never abandoned because it is slow. The candidate repeats its requests until they are answered, and its
// beats keep the voters from starting another election for as long as it can still win (liveness.go).
//
// Raft stores a term and a vote with separate writes, and a candidate does so before it asks. Here, each replica holds
// both back, and stores them with one write. The candidate does so while it asks. That is safe because nothing relies
// on them earlier: a voter answers only afterwards, a candidate sees no answer before, and Raft gets no entries meanwhile.

// electionLimit is Raft's time-out for an election that has begun. A vote waits for at most two writes, and one that takes
// 10 s ends its process. A lost election ends earlier, with the next campaign.
const electionLimit = 30 * time.Second

var (
	// errResigned is the answer to a leader that wants to transfer its leadership: see Net.Resign.
	errResigned = errors.New("the node is stopping")
	// errAbstains is the answer of a joining replica. Without one, a candidate would keep counting on its vote.
	errAbstains = errors.New("the replica takes no part in elections yet")
)

// votes is a replica's raft.StableStore.
type votes interface {
	// Hold keeps Raft's terms and votes in memory until Sync is called.
	Hold()
	// Sync returns when they are durable.
	Sync() error
}

// electoral reports whether a request asks for a vote or for an election.
func electoral(k kind) bool { return k == kindVote || k == kindPreVote || k == kindTimeoutNow }

// MayVote lets a joining replica take part in elections from now on.
func (g *Group) MayVote() {
	g.abstains.Store(false)
	g.setElectionTimeout(raftTimeout)
}

// Campaign makes the replica stand for the term after the given one, as in a leadership transfer. It waits until a
// promise has ended, and does nothing if another voter has asked for its vote by then. The caller must have made sure
// that a majority has given up the leader, and that this replica is a voter.
// It returns false if the campaign is already known to be needless.
func (g *Group) Campaign(term uint64) bool {
	if g.currentTerm() > term || g.follows(term+1) {
		return false
	}
	g.setPendingCampaign(pendingCampaign{term + 1, time.Now()})
	g.accept(incoming{source: g.net.cfg.Self, kind: kindTimeoutNow, term: term, command: &raft.TimeoutNowRequest{RPCHeader: g.header()}})
	return true
}

// pendingCampaign is a campaign that waits for Raft, which may still be storing entries. Beats already name its term, so that
// the next voter does not take its turn meanwhile.
type pendingCampaign struct {
	term  uint64
	since time.Time
}

func (g *Group) setPendingCampaign(c pendingCampaign) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.campaign = c
}

// awaitsCampaign reports whether a campaign for a term is waiting. It may have been dropped, so it counts only for a while.
// The caller holds mu.
func (g *Group) awaitsCampaign(term uint64) bool {
	return g.campaign.term == term && time.Since(g.campaign.since) < PromiseTime+patientSyncs*g.net.cfg.Syncs().longest()
}

func (g *Group) header() raft.RPCHeader {
	self := []byte(g.net.cfg.Self)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}
}

// TimeoutNow tells target to start an election.
func (g *Group) TimeoutNow(_ raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return do(g, target, args, dispatch{queue: transport.QueueControl, timeout: timeoutNowTimeout}, resp)
}

// RequestVote asks target for its vote, until it answers or the election is over.
func (g *Group) RequestVote(_ raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	g.noteBallot(target, ballot{term: args.Term, open: true})
	g.awaitSynced(args.LastLogIndex) // after a crash, the replica may stand for the same term again, and must then have that log

	var answer raft.RequestVoteResponse
	err := ask(g, target, args, &answer, nil)
	if l := g.local.Load(); err == nil && l != nil {
		err = l.votes.Sync()
	}

	g.noteBallot(target, ballot{term: args.Term, granted: err == nil && answer.Granted})
	if err == nil {
		*resp = answer
	}
	return err
}

// ballot is the state of a request for a vote.
type ballot struct {
	term    uint64
	open    bool // Raft still waits for the answer
	granted bool
}

func (g *Group) noteBallot(voter raft.ServerAddress, b ballot) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if f := g.follower(voter); b.term >= f.ballot.term {
		f.ballot = b
	}
}

// mayWin reports whether the election of a term is under way, and the answers that are missing could complete a majority.
// Raft's state does not tell: a former leader becomes a candidate in its old term. The caller holds mu.
func (g *Group) mayWin(term uint64, voters []raft.ServerAddress) bool {
	underWay := false
	majority := g.isMajority(voters, func(v raft.ServerAddress) bool {
		f := g.follower(v)
		expected := f.ballot == ballot{term: term, open: true} && g.works(f)
		underWay = underWay || expected
		return expected || f.ballot == ballot{term: term, granted: true}
	})
	return underWay && majority
}

// stands reports whether Raft still waits for the answer to a request for a vote or a pre-vote.
func (g *Group) stands(request any) bool {
	l := g.local.Load()
	vote, isVote := request.(*raft.RequestVoteRequest)
	return l == nil || !isVote || l.raft.State() == raft.Candidate && l.raft.CurrentTerm() == vote.Term
}

// ask requests a vote or a pre-vote, once all promises have ended. It repeats the request until any copy is answered,
// or stop is closed.
func ask[T any](g *Group, target raft.ServerAddress, msg any, resp *T, stop <-chan struct{}) error {
	if err := g.awaitPromise(stop); err != nil {
		return err
	}
	reply := make(chan any, 1)
	d := dispatch{queue: transport.QueueControl, timeout: beatInterval, complete: func(_ *request, answer any) { reply <- answer }}
	c, err := g.start(target, msg, d)
	if err != nil {
		return err
	}
	defer c.forget()

	repeat := time.NewTicker(beatInterval)
	defer repeat.Stop()
	for {
		select {
		case answer := <-reply:
			return decodeAnswer(c, answer, resp)
		case <-repeat.C:
		case <-stop:
			return errNotNeeded
		case <-g.stop:
			return raft.ErrTransportShutdown
		}
		if time.Since(c.sent) >= electionLimit || !g.stands(msg) {
			return errNotNeeded
		}
		_ = c.send(msg) // it has accepted the address before
	}
}

var errNotNeeded = errors.New("raftnet: the election is over")

// serveElectoral serves a request for a vote or an election. It fails only if the group ends, or its disk fails.
func (g *Group) serveElectoral(in incoming) error {
	l := g.local.Load()
	if l != nil && in.kind == kindPreVote {
		if !g.leaderless(l) {
			g.reply(in, raft.RPCResponse{Response: &raft.RequestPreVoteResponse{RPCHeader: g.header(), Term: l.raft.CurrentTerm()}})
			return nil
		}
		g.checkSilence(l) // the caller needs this replica's log to know whose turn it is
	}

	if !g.mayElect(in) {
		return nil
	}
	defer g.elected()
	g.admitCandidate(in.command)

	if l == nil {
		resp, err := g.askRaft(in.command, nil)
		if err == nil {
			g.reply(in, resp)
		}
		return err
	}
	if in.kind == kindTimeoutNow {
		return g.stand(l, in)
	}
	return g.vote(l, in)
}

// vote lets Raft decide on a vote or a pre-vote, and answers when its decision is durable.
func (g *Group) vote(l *local, in incoming) error {
	g.forgetStaleLeader(l)

	l.votes.Hold()
	resp, err := g.askRaft(in.command, nil)
	if err := errors.Join(err, l.votes.Sync()); err != nil {
		return err
	}
	g.reply(in, resp)
	return nil
}

// stand makes Raft a candidate, and stores its term and vote while it asks for the others.
func (g *Group) stand(l *local, in incoming) error {
	term, voters := l.raft.CurrentTerm(), l.voters()
	if in.source == g.net.cfg.Self && (term != in.term || g.follows(term+1) || g.activeTerm(l, voters) == term) {
		g.setPendingCampaign(pendingCampaign{})
		return nil
	}
	if len(voters) > 1 { // a single voter leads without any answer
		l.votes.Hold()
	}

	// Raft starts an election only when it becomes a candidate. One that has asked for votes stops being a candidate
	// only for a later term.
	for _, t := range []uint64{term, term + 1} {
		if l.raft.State() == raft.Candidate {
			g.forgetLeader(t)
		}
	}
	g.beginCandidacy(l.raft.CurrentTerm() + 1)

	// Raft answers first, and then starts the election and reads its time-out. It has done both when it takes the next
	// request, which it ignores for its term.
	g.setElectionTimeout(electionLimit)
	resp, err := g.askRaft(in.command, nil)
	if err == nil {
		g.reply(in, resp)
		g.forgetLeader(0)
	}
	g.setElectionTimeout(raftTimeout)

	return errors.Join(err, l.votes.Sync())
}

func (g *Group) beginCandidacy(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.candidacy = term
	for _, f := range g.followers {
		if f.beat.at.IsZero() { // it had no reason to send anything
			f.heard = time.Now()
		}
	}
}

package raftnet

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
)

// Raft would ask for pre-votes once per election time-out, at a random moment. Instead, a voter without a leader polls
// the others with pre-votes until a majority has no leader either, and finds its log recent enough. It then campaigns.
//
// The voters notice a silence at about the same time, and a split vote would cost two syncs. So they take turns, by their
// logs and then by the succession. A voter loses its turn as soon as another's request for its vote arrives.

const (
	// firstPollDelay is how long a replica that has just started waits for a leader, or for the preferred one to start.
	firstPollDelay = time.Second
	// firstPollPause is the first pause between two pre-votes; it doubles up to beatInterval.
	firstPollPause = 2 * time.Millisecond
	// minTurn is the part of a turn that does not depend on the round trip. The voter before may notice a silence one beat later.
	minTurn = 3 * beatInterval / 2
)

// position is the end of a log.
type position struct{ term, index uint64 }

// compare orders logs as Raft's votes do: the more recent one is greater.
func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.term, other.term), cmp.Compare(p.index, other.index))
}

// preVote is a voter's answer to a poll.
type preVote struct {
	raft.RequestPreVoteResponse
	voter raft.ServerAddress
	took  time.Duration
}

// SeekLeader ends the delay after Bind, so that the replica stands for election as soon as a majority lacks a leader.
func (g *Group) SeekLeader() {
	g.seeks.Store(true)
	g.checkSilence(g.local.Load())
}

// RequestPreVote refuses Raft's own pre-votes once the group is bound, since it then polls by itself.
func (g *Group) RequestPreVote(_ raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if g.local.Load() != nil {
		*resp = raft.RequestPreVoteResponse{Term: args.Term}
		return nil
	}
	return ask(g, target, args, resp, nil)
}

// poll campaigns when a majority would elect this replica and its turn has come. It returns earlier if a leader or
// another candidate appears, or the term changes.
func (g *Group) poll(l *local) {
	g.forgetStaleLeader(l) // so that no client is sent to it any more
	voters, term := l.voters(), l.raft.CurrentTerm()
	if !g.mayPoll(l, voters) {
		return
	}

	req := &raft.RequestPreVoteRequest{RPCHeader: g.header(), Term: term + 1}
	req.LastLogIndex, req.LastLogTerm = LastEntry(l.raft)
	needed := func() bool { return l.raft.CurrentTerm() == term && g.leaderless(l) }
	answers, stop := g.startPolling(req, voters)
	won := g.awaitTurn(l, req, answers, needed)
	stop() // first, because a pre-vote would tell the voters that the campaign is over

	if won && g.Campaign(term) {
		g.net.cfg.Logger.Info("a majority has no leader: standing for election", "shard", g.shard, "term", term+1)
	}
}

func (g *Group) mayPoll(l *local, voters []raft.ServerAddress) bool {
	if g.abstains.Load() || g.net.resigned.Load() || !slices.Contains(voters, g.net.cfg.Self) {
		return false
	}
	return g.seeks.Load() || time.Since(l.bound) >= firstPollDelay
}

// startPolling asks each of the other voters again and again, until stop is called.
func (g *Group) startPolling(req *raft.RequestPreVoteRequest, voters []raft.ServerAddress) (_ <-chan preVote, stop func()) {
	answers, stopped := make(chan preVote), make(chan struct{})
	var polls sync.WaitGroup
	for _, v := range voters {
		if v != g.net.cfg.Self {
			polls.Go(func() { g.pollVoter(v, req, answers, stopped) })
		}
	}
	return answers, func() {
		close(stopped)
		polls.Wait()
	}
}

func (g *Group) pollVoter(voter raft.ServerAddress, req *raft.RequestPreVoteRequest, answers chan<- preVote, stopped <-chan struct{}) {
	var pauses wait.Backoff
	for {
		a, began := preVote{voter: voter}, time.Now()
		_ = ask(g, voter, req, &a.RequestPreVoteResponse, stopped) // an error counts as a refusal
		a.took = time.Since(began)

		select {
		case answers <- a:
		case <-stopped:
			return
		}
		select {
		case <-time.After(pauses.Next(firstPollPause, beatInterval)):
		case <-stopped:
			return
		}
	}
}

// awaitTurn returns true when a majority has granted its pre-votes, and the voters before this one have had their turns.
func (g *Group) awaitTurn(l *local, req *raft.RequestPreVoteRequest, answers <-chan preVote, needed func() bool) bool {
	voters, granted := g.inTurn(l), make(map[raft.ServerAddress]time.Time)
	recent := func(v raft.ServerAddress) bool { return time.Since(granted[v]) < maxSilence }
	extra := g.extraTurn(req.Term - 1)
	var since time.Time // when the majority was complete
	var roundTrip time.Duration

	for needed() {
		if g.isMajority(voters, recent) {
			since = cmp.Or(since, time.Now())
			turns := float64(g.place(voters, position{req.LastLogTerm, req.LastLogIndex})) + extra
			if time.Since(since) >= time.Duration(turns*float64(minTurn+2*roundTrip)) {
				return true
			}
		} else {
			since = time.Time{}
		}

		select {
		case a := <-answers:
			if a.Term > req.Term { // that voter would refuse this replica for as long as it stays in its term
				g.forgetLeader(a.Term)
			}
			delete(granted, a.voter)
			if a.Granted {
				granted[a.voter], roundTrip = time.Now(), a.took
			}
		case <-time.After(beatInterval / 2):
		case <-g.stop:
			return false
		}
	}
	return false
}

// extraTurn returns a random part of a turn if this replica has stood for the current term. Voters with different
// maps may disagree about their order, and would otherwise split the vote again and again.
func (g *Group) extraTurn(term uint64) float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.candidacy != term {
		return 0
	}
	return rand.Float64()
}

// inTurn returns the voters in the order of their turns, if their logs are equal. Those on slow nodes come last.
func (g *Group) inTurn(l *local) []raft.ServerAddress {
	succession := l.succession()
	rank := func(server raft.ServerAddress) int {
		node, _ := Node(server)
		at := slices.Index(succession, node)
		if at < 0 { // a move is adding it
			at = len(succession)
		}
		if g.net.cfg.Slow(node) {
			at += len(succession) + 1
		}
		return at
	}
	return slices.SortedFunc(slices.Values(l.voters()), func(a, b raft.ServerAddress) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b))
	})
}

// place returns how many working voters have their turn before this one. A voter that has not polled may have an equal log.
func (g *Group) place(voters []raft.ServerAddress, own position) (place int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	self := slices.Index(voters, g.net.cfg.Self)
	for i, v := range voters {
		if i == self {
			continue
		}
		f, before := g.follower(v), i < self
		if time.Since(f.polled) < maxSilence && f.last != own {
			before = f.last.compare(own) > 0
		}
		if before && g.works(f) {
			place++
		}
	}
	return place
}

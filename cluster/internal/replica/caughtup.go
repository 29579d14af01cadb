package replica

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/transport/raftnet"
)

// A follower has caught up if its leader's transport says that it keeps up (raftnet/lag.go). The status, handovers,
// promotions and splits all use that measurement. It only keeps writes from stalling. Safety rests on exact
// indexes: see votingstatus.go for votes, and startover.go for dropped logs.
//
// A follower behind a slow link may never catch up, so a step that has waited for maxLagWait accepts a larger lag. If a
// majority then depends on that follower, writes wait until it has closed the gap.

const (
	// maxUnmeasuredLag is how many entries a follower may lack in the first second of a term, when its lag is unknown.
	maxUnmeasuredLag = 250
	// maxLagWait is how long moves and splits wait for a lag to pass. Behind a slow link, it never does.
	maxLagWait = time.Minute
	// lagWaitGap is the time without an attempt after which nothing waits any more. Attempts are seconds apart.
	lagWaitGap = maxLagWait / 2
)

// errLags has no numbers, because the reason for a wait is logged whenever it changes.
var errLags = errors.New("has not caught up")

// CaughtUp returns why a server has not caught up with this leader, or nil. p is the server's own report.
func (r *Replica) CaughtUp(server raft.ServerID, p peer.Progress) error {
	group := r.raft.Load()
	if group == nil {
		return peer.ErrNotLeader
	}
	if server == r.self {
		return nil
	}
	if err := caughtUp(r.follower(group.CurrentTerm(), server).Lag, p, group.LastIndex()); err != nil {
		return fmt.Errorf("%s %w", server, err)
	}
	return nil
}

// caughtUp judges a follower of a leader whose log ends at lastIndex.
func caughtUp(lag raftnet.Lag, p peer.Progress, lastIndex uint64) error {
	switch {
	case p.Joining:
		return errors.New("is still joining")
	case lag == raftnet.KeepsUp, lag == raftnet.LagUnknown && p.Commit+maxUnmeasuredLag >= lastIndex:
		return nil
	}
	return errLags
}

// MayCountOn is CaughtUp for the steps of moves and splits. Once these have been attempted for maxLagWait, it also accepts
// a follower that is a few seconds behind. It never accepts a backlog, for which writes might have to wait.
func (r *Replica) MayCountOn(server raft.ServerID, p peer.Progress) error {
	err := r.CaughtUp(server, p)
	if errors.Is(err, errLags) && !r.lagWait.extend() && r.follower(r.State().Term, server).Near {
		return nil
	}
	return err
}

// follower returns what this replica has measured of a server as the leader of a term.
func (r *Replica) follower(term uint64, server raft.ServerID) raftnet.Follower {
	if trans := r.trans.Load(); trans != nil {
		return trans.Follower(term, raft.ServerAddress(server))
	}
	return raftnet.Follower{}
}

// lagWait has the times of the first and the last attempt at a step that found a lagging follower.
type lagWait struct {
	mu          sync.Mutex
	first, last time.Time
}

// extend records such an attempt, and reports whether the step may wait any longer.
func (w *lagWait) extend() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if now.Sub(w.last) > lagWaitGap {
		w.first = now
	}
	w.last = now
	return now.Sub(w.first) < maxLagWait
}

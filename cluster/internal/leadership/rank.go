package leadership

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// reason says why a leader hands over. The more urgent it is, the less a successor must offer.
type reason uint8

const (
	balancing    reason = iota // the map prefers another leader
	evacuating                 // this node is slow or drained
	yielding                   // clients cannot reach this node
	leaving                    // a move removes this replica
	steppingDown               // this replica cannot serve: it is damaged, passive, or no longer in the map
	pausing                    // this node's disk has no room for the shard's writes
	stopping                   // this node shuts down
)

// handover describes the search for a shard's next leader.
type handover struct {
	reason    reason
	preferred raft.ServerID   // the server that should lead, if that matters
	staying   []raft.ServerID // for leaving: the servers that the move keeps
	minCommit uint64          // for steppingDown: the commit index that a successor needs

	misaddressed bool // clients cannot reach this node
	congested    bool // for balancing: this node is spreading its shards
}

// candidate is what a leader knows about another voter.
type candidate struct {
	id      raft.ServerID
	fitness fitness
	slow    bool
	place   int // its position in the shard's succession

	onProbation bool // its node has recently fallen silent, and may do so again

	// The fields below are zero until the voter has been asked.
	commit      uint64
	voting      bool  // it has answered, and is not joining
	halted      bool  // its replica is damaged or passive
	lagging     error // why it has not caught up, or has not answered
	unreachable error // why callers or other voters may not reach it (reachable.go)

	misaddressed bool // it is reachable, but not at its advertised address (misaddressed.go)
	warming      bool // its node has just started, and is filling its cache
	congested    bool // its network limits what it can lead
}

var errNoSuccessor = errors.New("no other voter may lead")

// rankSuccessors returns the candidates that may take over, the best one first. If there is none, the
// error says what the best one lacks. It is a pure function, and decides every handover.
func rankSuccessors(h handover, candidates []candidate) (ids []raft.ServerID, err error) {
	for _, c := range slices.SortedStableFunc(slices.Values(candidates), h.compare) {
		if !h.considers(c) {
			continue
		}
		if objection := h.objection(c); objection != nil {
			err = cmp.Or(err, objection)
			continue
		}
		ids = append(ids, c.id)
	}
	if len(ids) == 0 {
		return nil, cmp.Or(err, errNoSuccessor)
	}
	return ids, nil
}

// considers reports whether a voter is worth asking.
func (h handover) considers(c candidate) bool {
	switch h.reason {
	case balancing:
		return c.fitness == fit && c.id == h.preferred && !c.onProbation
	case evacuating:
		return c.fitness == fit
	case leaving:
		return c.fitness != absent && slices.Contains(h.staying, c.id)
	case steppingDown: // an answer is enough, since the map may be outdated while the meta group has such a leader
		return true
	}
	return c.fitness != absent
}

// objection returns why a voter's answers rule it out, or nil.
func (h handover) objection(c candidate) error {
	switch {
	case h.reason == stopping: // any successor saves the wait for an election
		return nil
	case c.halted:
		return fmt.Errorf("the replica of %s is damaged or passive", c.id)
	case h.reason == pausing:
		return nil
	case c.misaddressed && !h.acceptsMisaddressed():
		return fmt.Errorf("%s: %w", c.id, errMisaddressed)
	case c.warming && h.reason == balancing:
		return fmt.Errorf("%s is warming its cache", c.id)
	case c.congested && h.reason == balancing && !h.congested:
		return fmt.Errorf("the network of %s is congested", c.id)
	case h.reason != steppingDown: // this leader still serves, so it can wait
		return cmp.Or(c.unreachable, c.lagging)
	case !c.voting || c.commit < h.minCommit:
		return fmt.Errorf("%s may lack committed entries", c.id)
	}
	return nil
}

// acceptsMisaddressed reports whether a misaddressed voter may be the last resort: this node cannot keep the shard, or
// is no better.
func (h handover) acceptsMisaddressed() bool {
	return h.reason >= leaving || h.misaddressed && h.reason != yielding
}

// compare puts the better successor first.
func (h handover) compare(x, y candidate) int {
	return cmp.Or(
		falseFirst(x.halted, y.halted),
		falseFirst(x.unreachable != nil, y.unreachable != nil),
		falseFirst(x.misaddressed, y.misaddressed),
		falseFirst(x.lagging != nil || x.slow, y.lagging != nil || y.slow),
		cmp.Compare(x.fitness, y.fitness),
		falseFirst(x.onProbation, y.onProbation),
		falseFirst(x.warming, y.warming),
		falseFirst(x.id != h.preferred, y.id != h.preferred),
		h.compareLogs(x, y),
		cmp.Compare(x.place, y.place),
	)
}

// compareLogs puts the voter with more commits first, if the leader takes no writes. Otherwise the difference
// may only show which of them has answered later.
func (h handover) compareLogs(x, y candidate) int {
	if h.reason != steppingDown {
		return 0
	}
	return cmp.Compare(y.commit, x.commit)
}

func falseFirst(x, y bool) int {
	switch {
	case x == y:
		return 0
	case y:
		return -1
	}
	return 1
}

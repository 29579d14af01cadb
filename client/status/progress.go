package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// What a view says about a change of the cluster that is in progress.

// DescribeMoves describes the moves of replicas that are in progress or about to begin; "" if there are none. expected
// is the number of moves that are left (MovesLeft).
func (v *View) DescribeMoves(expected int) string {
	if moves := v.m.Moves(); len(moves) > 0 {
		text := "moving " + moves[0].String()
		if s := v.shard(moves[0].Shard); s != nil {
			text = strings.Join(append([]string{text}, s.transfers(size)...), ", ")
		}
		if len(moves) > 1 {
			text = fmt.Sprintf("moving %d shards", len(moves))
		}
		if more := expected - len(moves); more > 0 {
			text += fmt.Sprintf(", %d to go", more)
		}
		return text
	}
	if id := v.withoutKnownZone(); id != "" {
		return fmt.Sprintf("the cluster does not know the zone of %s yet", id)
	}
	return v.nextMove()
}

// nextMove describes a move that is about to begin; "" if there is none.
func (v *View) nextMove() string {
	if v.m.Moving() != nil {
		return ""
	}
	if next, _ := v.plannedMoves(v.m, v.zones, v.health.In(health.Lost)); len(next) > 0 {
		return next[0].String() + " is next"
	}
	return ""
}

// withoutKnownZone returns a node whose zone the cluster does not know yet, which delays moving shards
// between zones; "" if there is none.
func (v *View) withoutKnownZone() sharding.NodeID {
	for n := range v.reports() {
		known, ok := v.m.Node(n.Node)
		if ok && n.Storage == storageName(known.Storage) && n.Zone != v.zones[n.Node] {
			return n.Node
		}
	}
	return ""
}

// ConfirmsMap reports whether the map includes everything decided before the view was taken:
// it is as new as that of the meta group's leader, and a majority of the group answered,
// which rules out a leader of a later term.
func (v *View) ConfirmsMap() bool {
	if len(v.Shards) == 0 || v.Shards[0].Shard != sharding.Meta || v.Shards[0].Leader == "" {
		return false
	}
	voters, answered := 0, 0
	for _, r := range v.Shards[0].Replicas {
		if r.Nonvoter {
			continue
		}
		voters++
		if !r.silent() && r.Role != absent {
			answered++
		}
	}
	n := v.Node(v.Shards[0].Leader)
	return n != nil && 2*answered > voters && n.Epoch <= v.m.Epoch
}

// Follows reports whether all replicas of a node keep up with their leaders.
func (v *View) Follows(id sharding.NodeID) bool {
	keepsUp := func(r Replica) bool { return r.Node == id && r.Lag != nil && !r.Nonvoter && !r.Lagging }
	for shard := range sharding.Shard(len(v.m.Groups) + 1) {
		s := v.shard(shard)
		if v.m.Group(shard).Holds(id) && (s == nil || !slices.ContainsFunc(s.Replicas, keepsUp)) {
			return false
		}
	}
	return true
}

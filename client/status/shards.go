package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// ShardSummary is a line of the list of shards.
type ShardSummary struct {
	Shard    sharding.Shard    `json:"shard"`
	First    uint16            `json:"first_slot"`
	Last     uint16            `json:"last_slot"`
	Bytes    uint64            `json:"bytes"`
	Reads    uint64            `json:"reads_per_second"`  // keys
	Writes   uint64            `json:"writes_per_second"` // keys
	Leader   sharding.NodeID   `json:"leader"`            // empty: none, or unknown if State says so
	Replicas []sharding.NodeID `json:"replicas"`
	State    string            `json:"state"`
	Reason   string            `json:"reason,omitempty"` // why it is splitting, or due to split

	slots  string
	leader string // Leader as the table shows it
}

// ShardList returns a summary of each shard.
func (v *View) ShardList() []ShardSummary {
	list, reasons := []ShardSummary{}, v.SplitReasons()
	for i := range v.Shards {
		s := &v.Shards[i]
		line := ShardSummary{Shard: s.Shard, First: s.First, Last: s.Last, Bytes: s.Bytes, Reads: s.Reads, Writes: s.Writes, Leader: s.Leader, slots: s.slots()}
		line.leader = s.describeLeader()
		line.Reason = reasons[s.Shard]
		line.State = s.state(line.Reason != "")
		for _, r := range s.Replicas {
			if v.places(s.Shard, r.Node) {
				line.Replicas = append(line.Replicas, r.Node)
			}
		}
		list = append(list, line)
	}
	return list
}

// places reports whether a replica belongs on a node, as far as the map tells. A node keeps a replica for a few seconds
// after it has moved away.
func (v *View) places(s sharding.Shard, id sharding.NodeID) bool {
	return v.m == nil || v.m.Group(s) == nil || slices.Contains(v.m.Group(s).Nodes(), id)
}

// state returns what is unusual about a shard, or "serving".
func (s *Shard) state(dueToSplit bool) string {
	var is []string
	if s.leaderless() {
		is = append(is, "no leader")
	} else if s.Leader == "" {
		is = append(is, "leader unknown")
	}
	if s.moving() {
		mv := sharding.Move{Shard: s.Shard, Adding: s.Adding, Removing: s.Removing}
		is = append(is, "moving"+strings.TrimPrefix(mv.String(), fmt.Sprintf("shard %d", s.Shard)))
	}
	is = append(is, s.transfers(size)...)
	if s.splitting() {
		is = append(is, fmt.Sprintf("splitting into %d and %d", s.Shard, s.Child))
	} else if dueToSplit {
		is = append(is, "due to split")
	}
	for _, r := range s.Replicas {
		if r.outOfService() {
			is = append(is, fmt.Sprintf("%s %s", r.Node, r.state()))
		}
	}
	return cmp.Or(strings.Join(is, ", "), serving)
}

// PrintShards prints a table of shards.
func PrintShards(w *terminal.Output, shards []ShardSummary) {
	rows := [][]string{{"SHARD", "SLOTS", "SIZE", "READS/S", "WRITES/S", "LEADER", "REPLICAS", "STATE"}}
	reasons := slices.ContainsFunc(shards, func(s ShardSummary) bool { return s.Reason != "" })
	if reasons {
		rows[0] = append(rows[0], "REASON")
	}
	for _, s := range shards {
		on := abridged(s.Replicas, " ", len(s.Replicas))
		row := []string{fmt.Sprint(s.Shard), s.slots, size(s.Bytes), fmt.Sprint(s.Reads), fmt.Sprint(s.Writes), s.leader, on, s.State}
		if reasons {
			row = append(row, s.Reason)
		}
		rows = append(rows, row)
	}
	w.Table(false, rows)
}

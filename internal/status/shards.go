package status

import (
	"cmp"
	"fmt"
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
	Leader   sharding.NodeID   `json:"leader"`            // empty: none
	Replicas []sharding.NodeID `json:"replicas"`
	State    string            `json:"state"`

	slots string
}

// ShardList returns a summary of each shard.
func (v *View) ShardList() []ShardSummary {
	list := []ShardSummary{}
	for i := range v.Shards {
		s := &v.Shards[i]
		line := ShardSummary{Shard: s.Shard, First: s.First, Last: s.Last, Bytes: s.Bytes, Reads: s.Reads, Writes: s.Writes, Leader: s.Leader, State: s.state(), slots: s.slots()}
		for _, r := range s.Replicas {
			line.Replicas = append(line.Replicas, r.Node)
		}
		list = append(list, line)
	}
	return list
}

// state returns what is unusual about a shard, or "serving".
func (s *Shard) state() string {
	var is []string
	if s.Leader == "" {
		is = append(is, "no leader")
	}
	if s.moving() {
		mv := sharding.Move{Shard: s.Shard, Adding: s.Adding, Removing: s.Removing}
		is = append(is, "moving"+strings.TrimPrefix(mv.String(), fmt.Sprintf("shard %d", s.Shard)))
	}
	if s.splitting() {
		is = append(is, fmt.Sprintf("splitting into %d and %d", s.Shard, s.Child))
	}
	for _, r := range s.Replicas {
		if r.Reason != "" || r.Role == Unreachable {
			is = append(is, fmt.Sprintf("%s %s", r.Node, r.Role))
		}
	}
	return cmp.Or(strings.Join(is, ", "), serving)
}

// PrintShards prints a table of shards.
func PrintShards(w *terminal.Output, shards []ShardSummary) {
	rows := [][]string{{"SHARD", "SLOTS", "SIZE", "READS/S", "WRITES/S", "LEADER", "REPLICAS", "STATE"}}
	for _, s := range shards {
		var on []string
		for _, id := range s.Replicas {
			on = append(on, string(id))
		}
		rows = append(rows, []string{fmt.Sprint(s.Shard), s.slots, size(s.Bytes), fmt.Sprint(s.Reads), fmt.Sprint(s.Writes), cmp.Or(string(s.Leader), "none"), strings.Join(on, " "), s.State})
	}
	w.Table(false, rows)
}

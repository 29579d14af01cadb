package leadership

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/sharding"
)

// The voter with the newest log is the first to succeed a lost leader. Voters with equal logs follow
// the succession. If no majority has lost the leader, no voter campaigns.
func TestWhoFollowsALostLeader(t *testing.T) {
	old := entryID{9, 3}
	fresh := entryID{10, 3}
	newTerm := entryID{2, 4}
	server := func(name raft.ServerID) raft.ServerID {
		return datadir.ServerOf(sharding.Node{ID: sharding.NodeID(name)})
	}
	has := func(last entryID) leaderLoss { return leaderLoss{lost: true, last: last} }
	for name, c := range map[string]struct {
		order  string
		voters string
		mine   entryID
		others map[raft.ServerID]leaderLoss
		want   int
	}{
		"the newest log":                    {"", "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(old)}, 0},
		"an older log":                      {"", "abc", old, map[raft.ServerID]leaderLoss{"b": has(fresh)}, 1},
		"a shorter log of a later term":     {"", "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(newTerm)}, 1},
		"equal logs, and first":             {"cab", "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(fresh)}, 0},
		"equal logs, and second":            {"cba", "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(fresh)}, 1},
		"the other one sees the leader":     {"", "abc", fresh, map[raft.ServerID]leaderLoss{"b": {last: old}}, -1},
		"nobody answers":                    {"", "abc", fresh, nil, -1},
		"two of five":                       {"", "abcde", fresh, map[raft.ServerID]leaderLoss{"b": has(old)}, -1},
		"three of five":                     {"abcde", "abcde", fresh, map[raft.ServerID]leaderLoss{"b": has(newTerm), "c": has(fresh), "d": has(old)}, 1},
		"the leader was the other of two":   {"", "ab", fresh, nil, -1},
		"no voter, whatever the others say": {"", "bcd", fresh, map[raft.ServerID]leaderLoss{"b": has(old), "c": has(old)}, -1},
	} {
		var voters []raft.ServerID
		for _, id := range c.voters {
			voters = append(voters, server(raft.ServerID(id)))
		}
		var order []sharding.NodeID
		for _, id := range c.order {
			order = append(order, sharding.NodeID(id))
		}
		others := make(map[raft.ServerID]leaderLoss)
		for id, loss := range c.others {
			others[server(id)] = loss
		}
		if got := campaignOrder(server("a"), order, voters, c.mine, others, func(raft.ServerID) fitness { return fit }); got != c.want {
			t.Errorf("%s: place %d, want %d", name, got, c.want)
		}
	}
}

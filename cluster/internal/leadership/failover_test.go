package leadership

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/sharding"
)

// The voter with the newest log is the first to succeed a lost leader. Voters with equal logs take
// turns by shard. If no majority has lost the leader, no voter campaigns.
func TestWhoFollowsALostLeader(t *testing.T) {
	old := entryID{9, 3}
	fresh := entryID{10, 3}
	newTerm := entryID{2, 4}
	has := func(last entryID) leaderLoss { return leaderLoss{lost: true, last: last} }
	for name, c := range map[string]struct {
		shard  sharding.Shard
		voters string
		mine   entryID
		others map[raft.ServerID]leaderLoss
		want   int
	}{
		"the newest log":                    {1, "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(old)}, 0},
		"an older log":                      {1, "abc", old, map[raft.ServerID]leaderLoss{"b": has(fresh)}, 1},
		"a shorter log of a later term":     {1, "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(newTerm)}, 1},
		"equal logs of shard 2":             {2, "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(fresh)}, 0},
		"equal logs of shard 8":             {8, "abc", fresh, map[raft.ServerID]leaderLoss{"b": has(fresh)}, 1},
		"the other one sees the leader":     {1, "abc", fresh, map[raft.ServerID]leaderLoss{"b": {last: old}}, -1},
		"nobody answers":                    {1, "abc", fresh, nil, -1},
		"two of five":                       {1, "abcde", fresh, map[raft.ServerID]leaderLoss{"b": has(old)}, -1},
		"three of five":                     {5, "abcde", fresh, map[raft.ServerID]leaderLoss{"b": has(newTerm), "c": has(fresh), "d": has(old)}, 1},
		"the leader was the other of two":   {1, "ab", fresh, nil, -1},
		"no voter, whatever the others say": {1, "bcd", fresh, map[raft.ServerID]leaderLoss{"b": has(old), "c": has(old)}, -1},
	} {
		var voters []raft.ServerID
		for _, id := range c.voters {
			voters = append(voters, raft.ServerID(id))
		}
		if got := campaignOrder("a", c.shard, voters, c.mine, c.others, func(raft.ServerID) fitness { return fit }); got != c.want {
			t.Errorf("%s: place %d, want %d", name, got, c.want)
		}
	}
}

package leadership

import (
	"testing"
	"time"

	"github.com/manykv/manykv/sharding"
)

func TestLeadersStayUntilTheClusterIsCalm(t *testing.T) {
	elections := func(n int) (leaders []termLeader) {
		for i := range n {
			leaders = append(leaders, termLeader{uint64(2 + i), "other"})
		}
		return leaders
	}
	for name, c := range map[string]struct {
		leaders []termLeader // one a second, after term 1 of another node
		want    time.Duration
	}{
		"nothing happens":                    {[]termLeader{{term: 1, leader: "other"}}, 0},
		"a transfer to the preferred leader": {[]termLeader{{term: 2, leader: "preferred"}}, 0},
		"it won after a failed election":     {[]termLeader{{term: 3, leader: "preferred"}}, minCalm},
		"one election":                       {elections(1), minCalm},
		"the leader is lost":                 {[]termLeader{{term: 1, leader: ""}}, minCalm},
		"the shard stays without a leader":   {[]termLeader{{term: 1, leader: ""}, {term: 1, leader: ""}, {term: 1, leader: ""}}, 0},
		"elections for 7 seconds":            {elections(8), 7 * time.Second},
		"elections for a minute":             {elections(60), maxCalm},
	} {
		u, now := electionChurn{seen: make(map[sharding.Shard]termLeader)}, time.Now()
		u.observe(now, 1, termLeader{term: 1, leader: "other"}, "preferred")
		for _, r := range c.leaders {
			now = now.Add(time.Second)
			u.observe(now, 1, r, "preferred")
		}
		var waited time.Duration
		for !u.calm(now.Add(waited)) {
			waited += time.Second
		}
		if waited != c.want {
			t.Errorf("%s: calm after %v, want %v", name, waited, c.want)
		}
		u.note(now.Add(time.Minute))
		if got := u.calmNeeded(); got != minCalm {
			t.Errorf("%s: an election a minute later needs %v of calm, want %v", name, got, minCalm)
		}
	}
}

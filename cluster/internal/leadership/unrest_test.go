package leadership

import (
	"testing"
	"time"

	"github.com/manykv/manykv/sharding"
)

func TestLeadersStayUntilTheClusterIsCalm(t *testing.T) {
	elections := func(n int) (reigns []reign) {
		for i := range n {
			reigns = append(reigns, reign{uint64(2 + i), "other"})
		}
		return reigns
	}
	for name, c := range map[string]struct {
		reigns []reign // one a second, after term 1 of another node
		want   time.Duration
	}{
		"nothing happens":                    {[]reign{{1, "other"}}, 0},
		"a transfer to the preferred leader": {[]reign{{2, "preferred"}}, 0},
		"it won after a failed election":     {[]reign{{3, "preferred"}}, minCalm},
		"one election":                       {elections(1), minCalm},
		"the leader is lost":                 {[]reign{{1, ""}}, minCalm},
		"the shard stays without a leader":   {[]reign{{1, ""}, {1, ""}, {1, ""}}, 0},
		"elections for 7 seconds":            {elections(8), 7 * time.Second},
		"elections for a minute":             {elections(60), maxCalm},
	} {
		u, now := unrest{seen: make(map[sharding.Shard]reign)}, time.Now()
		u.observe(now, 1, reign{1, "other"}, "preferred")
		for _, r := range c.reigns {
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

package health

import (
	"testing"

	"github.com/manykv/manykv/sharding"
)

func TestACPUQuotaIsAFaultOnlyIfThePeersHaveMore(t *testing.T) {
	m := &sharding.Map{Nodes: []sharding.Node{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}}
	for name, c := range map[string]struct {
		own, peers Work
		want       Cause
	}{
		"the same quota, used up":     {own: Work{Cores: 0.4, MaxCores: 0.5}, peers: Work{Cores: 0.3, MaxCores: 0.5}},
		"the same quota, mostly free": {Work{Cores: 0.2, MaxCores: 0.5}, Work{Cores: 0.2, MaxCores: 0.5}, Processor},
		"a smaller quota":             {Work{Cores: 0.2, MaxCores: 0.2}, Work{Cores: 0.3, MaxCores: 4}, Processor},
		"a smaller machine":           {own: Work{Cores: 1.8, MaxCores: 2}, peers: Work{Cores: 1.8, MaxCores: 8}},
	} {
		peer := &Report{Work: c.peers}
		reports := Reports{"n1": {Processor: Range{Low: 0.03, High: 0.04}, Work: c.own}, "n2": peer, "n3": peer}
		if got, _ := examine(m, reports, "n1"); got.Cause != c.want {
			t.Errorf("%s: got the cause %q, want %q", name, got.Cause, c.want)
		}
	}
}

package status

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/terminal"
)

func TestCachesOfNewAndOldNodes(t *testing.T) {
	v := NewView([]client.Status{
		{Node: "busy", Status: &coordinator.NodeStatus{MemoryLimit: 1e9, Cache: coordinator.CacheStatus{Bytes: 250e6, Limit: 260e6, Pairs: 7, RecentHits: 999, RecentMisses: 1}}},
		{Node: "idle", Status: &coordinator.NodeStatus{Cache: coordinator.CacheStatus{Limit: 32e6}}},
		{Node: "old", Status: &coordinator.NodeStatus{}},
	}, nil)
	var shown strings.Builder
	(&terminal.Output{Writer: &shown}).Table(false, cacheTable(v.Nodes))
	want := `CACHE  SIZE              PAIRS  HITS  MEMORY LIMIT
busy   250 MB of 260 MB  7      99%   1000 MB
idle   0.0 MB of 32 MB   0      -     -
`
	if shown.String() != want {
		t.Errorf("got\n%swant\n%s", &shown, want)
	}
	if rows := v.Console().Nodes; rows[0].Cache != "238.4 MiB of 248 MiB" || rows[0].Hits != "99%" || rows[2].Cache != "" {
		t.Errorf("the console shows %+v", rows)
	}
}

func TestStatusSaysWhenMoreMemoryWouldHelp(t *testing.T) {
	for name, cache := range map[string]coordinator.CacheStatus{
		"too small":    {Bytes: 399e6, Limit: 400e6, RecentHits: 1e6, RecentMisses: 3e6},
		"missing keys": {Bytes: 100e6, Limit: 400e6, RecentHits: 1e6, RecentMisses: 3e6},
		"hot keys fit": {Bytes: 399e6, Limit: 400e6, RecentHits: 99e6, RecentMisses: 1e6},
		"few reads":    {Bytes: 399e6, Limit: 400e6, RecentMisses: 100},
	} {
		var shown strings.Builder
		NewView([]client.Status{{Node: "n1", Status: &coordinator.NodeStatus{Cache: cache}}}, nil).Print(&terminal.Output{Writer: &shown}, false)
		if strings.Contains(shown.String(), "the cache of n1 is full, and has 25%") != (name == "too small") ||
			strings.Contains(shown.String(), "More memory") != (name == "too small") {
			t.Errorf("%s: got\n%s", name, &shown)
		}
	}
}

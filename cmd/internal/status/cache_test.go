package status

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/coordinator"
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
	if rows := v.Console().Nodes; rows[0].Cache != "250 MB of 260 MB" || rows[0].Hits != "99%" || rows[2].Cache != "" {
		t.Errorf("the console shows %+v", rows)
	}
}

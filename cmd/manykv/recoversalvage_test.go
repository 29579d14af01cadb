package main

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/recovery"
	"github.com/manykv/manykv/fsm"
)

func TestRecoverRecommendsSalvageAndReportsItsLoss(t *testing.T) {
	t.Parallel()
	plan := &recovery.Plan{Shards: []recovery.Shard{{From: "n1", Complete: true}, {Shard: 1, Unreadable: 1}}}
	if err := agree(t.Context(), nil, plan, &recovering{yes: true}); err == nil || !strings.Contains(err.Error(), "of shard 1, add --salvage") {
		t.Errorf("got %v, want a refusal that recommends --salvage", err)
	}
	for want, s := range map[string]*recovery.Salvaged{
		"9 stored pairs intact, at most 7 LOST": {SalvageCount: fsm.SalvageCount{Kept: 9, Withheld: 1, Unreadable: 2}, LeftOut: 4},
		"an unknown number LOST":                {SalvageCount: fsm.SalvageCount{UncountedBytes: 1}},
		"their keys then have older values":     {Current: false},
	} {
		plan.Shards[1] = recovery.Shard{Shard: 1, From: "n1", Salvaged: s}
		if got := missing(plan); !strings.Contains(got, want) || strings.Contains(got, "start these") {
			t.Errorf("got\n%s\nwant %q, and no advice to start the nodes", got, want)
		}
	}
}

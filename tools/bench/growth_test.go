package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/benchload"
)

func TestCostLeavesOutIdleTime(t *testing.T) {
	c := &contender{idle: 0.25}
	results := []benchload.Result{{Keys: 200_000}, {Keys: 300_000}}
	got, err := c.outcomeOf(results, []time.Duration{time.Second, time.Second / 2}, nil, 2*time.Second)
	if err != nil || got.cost != 2 {
		t.Errorf("got %g µs for each key, %v; want 2", got.cost, err)
	}
	if _, err := c.outcomeOf(results, []time.Duration{time.Second / 4}, nil, 2*time.Second); err == nil {
		t.Error("got no error for less CPU time than idle nodes use")
	}
}

func TestGainIsTheMedianOfTheRounds(t *testing.T) {
	r := &layoutResult{layout: layout{nodes: 12}, outcomes: map[outcomeKey][]outcome{
		{"get-many", current}:  {{cost: 4}, {cost: 8}, {cost: 5}},
		{"get-many", separate}: {{cost: 2.5}, {cost: 4}, {cost: 5}},
	}}
	if got, want := r.rows(), "| 12 | `get-many` | **2.5** (5.00 µs) | - | - |\n"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q first", got, want)
	}
}

func TestFatalPairsShareADataShard(t *testing.T) {
	shards := []listedShard{
		{0, []string{"n1", "n5", "n6"}},
		{1, []string{"n1", "n2", "n3"}},
		{2, []string{"n3", "n2", "n4"}},
	}
	if got := countFatalPairs(shards); got != 5 {
		t.Errorf("got %d pairs, want 5", got)
	}
}

func TestTheTableAndThePlotGoIntoThePage(t *testing.T) {
	dir := t.TempDir()
	g := &growthRun{o: &options{into: filepath.Join(dir, "page.md"), release: "bin/manykv-1a2b"}}
	if err := os.WriteFile(g.o.into, []byte("<!-- growth -->\n<!-- /growth -->\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, l := range []layout{{nodes: 12}, {nodes: 24}, {nodes: 12, zones: true}} {
		g.results = append(g.results, &layoutResult{layout: l, outcomes: map[outcomeKey][]outcome{
			{"get-many", current}: {{cost: 4}}, {"get-many", released}: {{cost: 8}}, {"get-many", separate}: {{cost: 2}},
		}})
	}
	if err := g.publish(new(report)); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		"page.md":      "| 24 | `get-many` | **4.0** (4.00 µs) | **2.0** (8.00 µs) | - |",
		"capacity.svg": `points="450.0,231.2 830.0,167.5 "`, // gains of 2 and 4 on an axis that ends at 8, without the zones
	} {
		if got, err := os.ReadFile(filepath.Join(dir, file)); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("%s: got %s, %v; want %s in it", file, got, err, want)
		}
	}
}

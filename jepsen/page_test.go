//go:build unix

package jepsen

import (
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const second = int64(time.Second)

func checkXML(t *testing.T, text string) {
	t.Helper()
	for d := xml.NewDecoder(strings.NewReader(text)); ; {
		_, err := d.Token()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatalf("%v in\n%.500s", err, text)
		}
	}
}

func TestIntervals(t *testing.T) {
	operations := []Operation{
		{Kind: Get, Call: 0, Return: 1 * second},
		{Kind: Set, Call: 9 * second, Return: 10*second - 1},
		{Kind: Set, Call: 5 * second, Return: Never},
		{Kind: Conflict, Call: 2 * second, Return: 12 * second}, // after the end
	}
	var sum interval
	all := intervals(operations, 10*second, plotIntervals)
	for _, b := range all {
		sum.reads, sum.writes, sum.unknown = sum.reads+b.reads, sum.writes+b.writes, sum.unknown+b.unknown
		sum.max = max(sum.max, b.max)
	}
	if sum.reads != 1 || sum.writes != 1 || sum.unknown != 1 || sum.max != time.Second || all[plotIntervals/10].reads != 1 || all[plotIntervals/2].unknown != 1 {
		t.Errorf("got a total of %+v, want one read, one write and one unknown outcome", sum)
	}
}

// The page escapes all text, and stays small after long runs.
func TestPage(t *testing.T) {
	const hostile = `<script>alert("x")</script>`
	r := &Result{
		tally: NewTally(), Checks: []Check{{"linearizable", false, hostile}, {"leaders", true, "fine"}},
		Faults: []Fault{{Kind: KillLeader, Nodes: []string{hostile}, Detail: hostile, Begin: second, End: 3 * second}},
	}
	for i := range int64(300_000) {
		r.history = append(r.history, Operation{Kind: Set, Call: i * second / 1000, Return: i*second/1000 + 5000})
	}
	var b strings.Builder
	if err := r.page(Config{Length: 5 * time.Minute, Replay: hostile}, []string{"k00001.html"}).write(&b); err != nil {
		t.Fatal(err)
	}
	text := b.String()
	if strings.Contains(text, "<script") || len(text) > 500_000 {
		t.Errorf("the page has %d bytes, want at most 500,000 and all text escaped", len(text))
	}
	for _, want := range []string{"FAIL: ", "did not", `href="k00001.html"`, KillLeader, "&lt;script&gt;"} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	for _, svg := range []string{
		PlotThroughput(r.history, r.Faults, 300*second), PlotLatency(r.history, r.Faults, 300*second), PlotTimeline(r.Faults, 300*second),
		PlotThroughput(nil, nil, second), PlotLatency(nil, nil, second), PlotTimeline(nil, second),
	} {
		checkXML(t, svg)
	}
}

func TestSave(t *testing.T) {
	dir := t.TempDir()
	r := &Result{tally: NewTally(), history: []Operation{{Kind: Set, Key: "k", Value: "v", Return: second}}}
	must(t, r.Save(dir, Config{Length: time.Minute, Setup: Setup{Seed: 7}}))
	if got, err := ReadHistory(filepath.Join(dir, HistoryFile)); err != nil || !slices.Equal(got, r.history) {
		t.Errorf("got %v (%v), want %v", got, err, r.history)
	}
	if about, err := os.ReadFile(filepath.Join(dir, SummaryFile)); err != nil || !strings.Contains(string(about), `"seed": 7`) {
		t.Errorf("got %s (%v), want the seed", about, err)
	}
}

func TestRecovery(t *testing.T) {
	r := &Result{
		probes: []int64{1 * second, 2 * second, 5 * second, 6 * second, 7 * second, 20 * second, 21 * second},
		Faults: []Fault{
			{Kind: KillLeader, Round: 0, Begin: 2*second + 1, End: 10 * second, Awaited: true},
			{Kind: Halves, Round: 1, Begin: 8 * second, End: 15 * second, Awaited: true},
			{Kind: Loss, Round: 2, Begin: 16 * second, End: 17 * second, Awaited: true}, // ignored, because it overlaps another one
			{Kind: Halves, Round: 2, Begin: 16 * second, End: 17 * second, Awaited: true},
			{Kind: Halves, Round: 3, Begin: 1 * second, End: 2 * second}, // ignored, because the next round followed immediately
		},
	}
	got := r.Recovery()
	if len(got) != 2 || got[0].Kind != KillLeader || got[0].Max.Round(time.Second) != 4*time.Second || got[1].Kind != Halves || got[1].Times != 1 || got[1].P50 != 6*time.Second {
		t.Errorf("got %v, want 4 s after %q and 6 s after %q", got, KillLeader, Halves)
	}
}

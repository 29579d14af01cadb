//go:build linux

package report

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

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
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
	operations := []check.Operation{
		{Kind: check.Get, Call: 0, Return: 1 * second},
		{Kind: check.Set, Call: 9 * second, Return: 10*second - 1},
		{Kind: check.Set, Call: 5 * second, Return: check.Never},
		{Kind: check.Conflict, Call: 2 * second, Return: 12 * second}, // after the end
	}
	var sum interval
	all := intervals(operations, 10*second, plotIntervals)
	for _, b := range all {
		sum.reads = sum.reads + b.reads
		sum.writes = sum.writes + b.writes
		sum.unknown = sum.unknown + b.unknown
		sum.max = max(sum.max, b.max)
	}
	if sum.reads != 1 || sum.writes != 1 || sum.unknown != 1 || sum.max != time.Second || all[plotIntervals/10].reads != 1 || all[plotIntervals/2].unknown != 1 {
		t.Errorf("got a total of %+v, want one read, one write and one unknown outcome", sum)
	}
}

// The page escapes all text, and stays small after long runs.
func TestPage(t *testing.T) {
	const hostile = `<script>alert("x")</script>`
	r := &Run{
		Length: 5 * time.Minute, Replay: hostile, Checks: []Check{{"linearizable", false, hostile}, {"leaders", true, "fine"}},
		Faults: []nemesis.Record{{Kind: nemesis.KillLeader, Nodes: []string{hostile}, Detail: hostile, Begin: second, End: 3 * second}},
	}
	for i := range int64(300_000) {
		r.History = append(r.History, check.Operation{Kind: check.Set, Call: i * second / 1000, Return: i*second/1000 + 5000})
	}
	var b strings.Builder
	if err := r.page([]string{"k00001.html"}).write(&b); err != nil {
		t.Fatal(err)
	}
	text := b.String()
	if strings.Contains(text, "<script") || len(text) > 500_000 {
		t.Errorf("the page has %d bytes, want at most 500,000 and all text escaped", len(text))
	}
	for _, want := range []string{"FAIL: ", "did not", `href="k00001.html"`, nemesis.KillLeader, "&lt;script&gt;"} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	for _, svg := range []string{
		plotThroughput(r.History, r.Faults, 300*second), plotLatency(r.History, r.Faults, 300*second), plotTimeline(r.Faults, 300*second),
		plotThroughput(nil, nil, second), plotLatency(nil, nil, second), plotTimeline(nil, second),
	} {
		checkXML(t, svg)
	}
}

func TestSave(t *testing.T) {
	dir := t.TempDir()
	r := &Run{Length: time.Minute, Seed: 7, Broken: []string{"k"}, History: []check.Operation{{Kind: check.Set, Key: "k", Value: "v", Return: second}}}
	if err := r.Save(dir); err != nil {
		t.Fatal(err)
	}
	if got, err := check.ReadHistory(filepath.Join(dir, check.HistoryFile)); err != nil || !slices.Equal(got, r.History) {
		t.Errorf("got %v (%v), want %v", got, err, r.History)
	}
	const want = `{ "verdict": "PASS: 0 client operations checked, 0 faults of 0 kinds, 0 of 0 checks failed", "replay": "", "seed": 7, "nodes": 0, ` +
		`"length_ns": 60000000000, "took_ns": 0, "operations": 0, "checks": null, "faults": null, "faults_skipped": 0, "recovery": null, "broken": [ "k" ] }`
	if about, err := os.ReadFile(filepath.Join(dir, summaryFile)); err != nil || strings.Join(strings.Fields(string(about)), " ") != want {
		t.Errorf("got %s (%v), want %s", about, err, want)
	}
}

func TestRecovery(t *testing.T) {
	r := &Run{
		Probes: []int64{1 * second, 2 * second, 5 * second, 6 * second, 7 * second, 20 * second, 21 * second, 24 * second, 25 * second},
		Faults: []nemesis.Record{
			{Kind: nemesis.KillLeader, Round: 0, Begin: 2*second + 1, End: 6 * second, Awaited: true},
			{Kind: nemesis.Halves, Round: 1, Begin: 8 * second, End: 15 * second, Awaited: true},
			{Kind: nemesis.Loss, Round: 2, Begin: 22 * second, End: 23 * second, Awaited: true}, // it overlaps another one
			{Kind: nemesis.Halves, Round: 2, Begin: 22 * second, End: 23 * second, Awaited: true},
			{Kind: nemesis.Halves, Round: 3, Begin: 26 * second, End: 27 * second}, // ignored, because the next round followed immediately
		},
	}
	got := r.Recovery()
	if len(got) != 3 || got[2].Kind != severalFaults || got[2].Times != 1 || got[0].Kind != nemesis.KillLeader || got[0].Max.Round(time.Second) != 4*time.Second || got[1].Kind != nemesis.Halves || got[1].Times != 1 || got[1].P50 != 6*time.Second {
		t.Errorf("got %v, want 4 s after %q, 6 s after %q, and one round of several faults", got, nemesis.KillLeader, nemesis.Halves)
	}
}

func TestAnOutageIsNotBlamedOnTheNextRound(t *testing.T) {
	for want, probes := range map[string][]int64{
		severalFaults: {29 * second, 30 * second},
		nemesis.Loss:  {3 * second, 4 * second, 29 * second, 30 * second},
	} {
		r := &Run{Probes: probes, Faults: []nemesis.Record{
			{Kind: nemesis.KillLeader, Round: 0, Begin: second, End: 2 * second},
			{Kind: nemesis.Loss, Round: 1, Begin: 5 * second, End: 6 * second, Awaited: true},
		}}
		if got := r.Recovery(); len(got) != 1 || got[0].Kind != want || got[0].Max != 24*time.Second {
			t.Errorf("got %v, want 24 s after %q", got, want)
		}
	}
}

func TestAnOutageIsNotBlamedOnThePreviousRound(t *testing.T) {
	r := &Run{Probes: []int64{3 * second, 30 * second}, Faults: []nemesis.Record{
		{Kind: nemesis.Renewal, Round: 0, Begin: second, End: 2 * second, Awaited: true},
		{Kind: nemesis.SlowKill, Round: 1, Begin: 4 * second, End: 29 * second},
	}}
	if got := r.Recovery(); len(got) != 1 || got[0].Kind != severalFaults {
		t.Errorf("got %v, want only %q", got, severalFaults)
	}
}

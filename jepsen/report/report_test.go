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
	"github.com/manykv/manykv/jepsen/testbed"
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

// probesEnding returns probes that end at these seconds. Each begins when the one before it has ended.
func probesEnding(seconds ...int64) (probes []testbed.Probe) {
	var last int64
	for _, at := range seconds {
		probes, last = append(probes, testbed.Probe{Begin: last, End: at * second}), at*second
	}
	return probes
}

func TestRecoveriesAreComparedWithTheBound(t *testing.T) {
	sample := func(at int64, promised bool, sync time.Duration) []testbed.Sample {
		return []testbed.Sample{{Begin: at * second, End: at * second, Promised: promised, RoundTrip: time.Millisecond, Sync: sync}}
	}
	for name, c := range map[string]struct {
		resumed int64 // 0: never
		samples []testbed.Sample
		want    string // a part of the error
	}{
		"in time":                {resumed: 12},
		"late":                   {resumed: 14, samples: sample(11, true, 0), want: "took 4s once a quorum could talk, with a bound of 3.05s"},
		"on slow disks":          {resumed: 14, samples: sample(11, true, 50*time.Millisecond)},
		"slow before the fault":  {resumed: 14, samples: sample(9, true, time.Second), want: "took 4s"},
		"while nodes start":      {resumed: 14, samples: sample(12, false, 0)},
		"long after their start": {resumed: 16, samples: sample(12, false, 0), want: "took 4s"},
		"never":                  {want: "never resumed"},
	} {
		r := &Run{Probes: probesEnding(8, 9), Samples: c.samples, Faults: []nemesis.Record{{Kind: nemesis.KillLeader, Begin: 10 * second, End: 12 * second, Awaited: true}}}
		if c.resumed > 0 {
			r.Probes = append(r.Probes, testbed.Probe{Begin: 11 * second, End: c.resumed * second})
		}
		if _, err := r.CheckRecoveries(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}

		wantNever := 0
		if c.resumed == 0 {
			wantNever = 3 // both percentiles and the maximum
		}
		if line := r.Recovery()[0].String(); strings.Count(line, "never") != wantNever {
			t.Errorf("%s: got the line %q", name, line)
		}
	}
}

func TestRecovery(t *testing.T) {
	r := &Run{
		Probes: probesEnding(1, 2, 5, 6, 7, 20, 21, 24, 25),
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
	for want, probes := range map[string][]testbed.Probe{
		severalFaults: probesEnding(29, 30),
		nemesis.Loss:  probesEnding(3, 4, 29, 30),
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
	r := &Run{Probes: probesEnding(3, 30), Faults: []nemesis.Record{
		{Kind: nemesis.Renewal, Round: 0, Begin: second, End: 2 * second, Awaited: true},
		{Kind: nemesis.SlowKill, Round: 1, Begin: 4 * second, End: 29 * second},
	}}
	if got := r.Recovery(); len(got) != 1 || got[0].Kind != severalFaults {
		t.Errorf("got %v, want only %q", got, severalFaults)
	}
}

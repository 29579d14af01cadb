//go:build linux

package jepsen

import (
	"testing"

	"github.com/manykv/manykv/jepsen/nemesis"
)

func TestAReleaseExcusesLatenessOnlyUntilTheUpgrade(t *testing.T) {
	faults := []nemesis.Record{
		{Kind: nemesis.KillAll, Begin: 1, End: 5},
		{Kind: nemesis.Exchange, Begin: 10, End: 12},
		{Kind: nemesis.Exchange, Begin: 50, End: 60},
		{Kind: nemesis.KillAll, Begin: 70, End: 80},
	}
	for _, c := range []struct {
		name     string
		faults   []nemesis.Record
		from, to int64
		want     bool
	}{
		{"before the first exchange", faults, 0, 9, false},
		{"between exchanges", faults, 20, 30, true},
		{"written during the upgrade", faults, 55, 75, true},
		{"after the upgrade", faults, 61, 90, false},
		{"an upgrade without an earlier exchange", faults[2:], 40, 55, false},
		{"no releases", faults[3:], 0, 90, false},
	} {
		if got := besideRelease(c.faults, c.from, c.to); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

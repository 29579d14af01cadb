package jepsen

import "testing"

func TestStealIsReportedIfItMatters(t *testing.T) {
	before := cpuTime{total: 1000, stolen: 500}
	for now, want := range map[cpuTime]string{
		{}:                         "",
		before:                     "",
		{total: 1020, stolen: 501}: "",
		{total: 1020, stolen: 509}: " (other virtual machines took 45 % of the CPU time)",
	} {
		if got := now.stealSince(before); got != want {
			t.Errorf("from %+v to %+v: got %q, want %q", before, now, got, want)
		}
	}
}

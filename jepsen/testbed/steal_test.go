//go:build linux

package testbed

import "testing"

func TestStealIsReportedIfItMatters(t *testing.T) {
	before := CPUTime{total: 1000, stolen: 500}
	for now, want := range map[CPUTime]string{
		{}:                         "",
		before:                     "",
		{total: 1020, stolen: 501}: "",
		{total: 1020, stolen: 509}: " (other programs or virtual machines took 45 % of the CPU time)",
	} {
		if got := now.StealSince(before); got != want {
			t.Errorf("from %+v to %+v: got %q, want %q", before, now, got, want)
		}
	}
}

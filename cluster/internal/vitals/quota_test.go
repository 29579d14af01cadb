package vitals

import (
	"context"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

// container returns the files of a container whose cpu.max has the given content.
func container(cpuMax string) fstest.MapFS {
	return fstest.MapFS{
		"proc/self/cgroup":      {Data: []byte("0::/\n")},
		"proc/self/mountinfo":   {Data: []byte("30 22 0:26 / /sys/fs/cgroup ro - cgroup2 cgroup2 rw\n")},
		"sys/fs/cgroup/cpu.max": {Data: []byte(cpuMax)},
	}
}

func TestReportsHaveTheCPUQuota(t *testing.T) {
	threads := float64(runtime.GOMAXPROCS(0))
	for cpuMax, want := range map[string]float64{"50000 100000": 0.5, "max 100000": threads, "900000000 100000": threads} {
		r := measure(t, func(_ context.Context, _ *Monitor, n *fakeNode) { n.root = container(cpuMax) })
		if r.Work.MaxCores != want {
			t.Errorf("%s: got %v cores, want %v", cpuMax, r.Work.MaxCores, want)
		}
	}
}

func TestAChangedCPUQuotaIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		q := cpuQuota{logger: slog.New(slog.NewTextHandler(&log, nil))}
		threads := float64(runtime.GOMAXPROCS(0))
		for _, step := range []struct {
			cpuMax string
			want   float64
		}{{"50000 100000", 0.5}, {"75000 100000", 0.75}, {"bad", threads}, {"bad", threads}} {
			q.root = container(step.cpuMax)
			if got := q.maxCores(); got != step.want {
				t.Errorf("%s: got %v cores, want %v", step.cpuMax, got, step.want)
			}
			time.Sleep(quotaInterval)
		}
		if strings.Count(log.String(), "cpu.max") != 1 {
			t.Errorf("got the log %q, want the error once", &log)
		}
	})
}

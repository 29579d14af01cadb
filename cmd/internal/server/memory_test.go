package server

import (
	"log/slog"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/manykv/manykv/cluster"
)

func TestChoosingMemory(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		name           string
		host           Host
		set, cache     int64 // the settings memory and cache_bytes
		want           int64
		warns, noLimit bool
	}{
		{name: "a machine", host: Host{machine: 24 * gib}, want: 6 * gib},
		{name: "a small machine", host: Host{machine: 512 * mib}, want: MinMemory},
		{name: "an unknown machine", noLimit: true},
		{name: "a container", host: Host{machine: 24 * gib, container: 12 * gib}, want: 12 * gib},
		{name: "a limit above the machine", host: Host{machine: 8 * gib, container: 64 * gib}, want: 2 * gib},
		{name: "a small container", host: Host{machine: 8 * gib, container: 200 * mib}, want: MinMemory, warns: true},
		{name: "three nodes", host: Host{machine: 24 * gib, nodes: 3}, want: 2 * gib},
		{name: "a released chart", host: Host{machine: 24 * gib, container: gib, goLimit: 1024e6}, want: 1024e6},
		{name: "a high GOMEMLIMIT", host: Host{machine: 8 * gib, goLimit: 7 * gib}, want: 2 * gib},
		{name: "a tiny GOMEMLIMIT", host: Host{machine: 8 * gib, goLimit: 160 * mib}, want: MinMemory, warns: true},
		{name: "the setting", host: Host{machine: 8 * gib, nodes: 3}, set: 6 * gib, want: 6 * gib},
		{name: "the setting and GOMEMLIMIT", host: Host{goLimit: gib}, set: 6 * gib, want: 6 * gib, warns: true},
		{name: "the setting above the container", host: Host{container: gib}, set: 2 * gib, want: 2 * gib, warns: true},
		{name: "sizes above the default", host: Host{machine: 8 * gib}, cache: 4 * gib, warns: true, noLimit: true},
		{name: "sizes near GOMEMLIMIT", host: Host{machine: 64 * gib, goLimit: 4 * gib}, cache: 3500 * mib, warns: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := cluster.Config{DataDir: "data", Listen: "127.0.0.1:7400", Memory: c.set, CacheBytes: c.cache}
			m := c.host.chooseMemory(node)
			if m.memory != c.want || (m.warning != "") != c.warns || (m.GoLimit == 0) != c.noLimit {
				t.Errorf("got %+v, want memory %d, a warning: %v, no Go limit: %v", m, c.want, c.warns, c.noLimit)
			}
			bounded := m.GoLimit
			if c.set == 0 {
				bounded += m.ValueCacheBytes
			}
			if c.host.goLimit > 0 && bounded > c.host.goLimit {
				t.Errorf("%+v exceeds GOMEMLIMIT", m)
			}
			node.Memory = m.memory
			if err := node.Check(); err != nil {
				t.Errorf("the node does not start: %v", err)
			}
		})
	}
}

func TestTheLimitsOfASystemdUnit(t *testing.T) {
	for _, c := range []struct {
		high string // the content of memory.high
		set  int64  // the setting memory
		want string // a part of the log
		warn bool
	}{
		{high: "max", want: "memory=512MiB"},
		{high: "402653184", want: "memory=384MiB"},
		{high: "402653184", set: 448 << 20, want: "limit of 384MiB", warn: true},
		{high: "bad", want: "/sys/fs/cgroup/manykv.service/memory.high", warn: true},
		{high: "bad", set: 448 << 20, want: "memory=448MiB"},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":    {Data: []byte("0::/manykv.service\n")},
			"proc/self/mountinfo": {Data: []byte("30 22 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n")},

			"sys/fs/cgroup/manykv.service/memory.max":  {Data: []byte("536870912\n")},
			"sys/fs/cgroup/manykv.service/memory.high": {Data: []byte(c.high)},
		}
		var log strings.Builder
		var s Server
		s.Host = readHost(root, func(string) (string, bool) { return "", false }, 0)
		s.Logger = slog.New(slog.NewTextHandler(&log, nil))
		s.limitMemory(cluster.Config{DataDir: "data", Listen: "127.0.0.1:7400", Memory: c.set})
		if got := log.String(); !strings.Contains(got, c.want) || strings.Contains(got, "WARN") != c.warn {
			t.Errorf("%+v: got the log %q", c, got)
		}
	}
}

func TestReadingGOMEMLIMIT(t *testing.T) {
	for text, want := range map[string]int64{"800MiB": 800 << 20, "1024000000": 1024e6, "4096B": 4096, "off": 0, "": 0} {
		h := ReadHost(func(name string) (string, bool) { return text, name == "GOMEMLIMIT" }, 0)
		if h.goLimit != want || h.machine <= 0 {
			t.Errorf("%q: got %+v, want a limit of %d and the machine's memory", text, h, want)
		}
	}
}

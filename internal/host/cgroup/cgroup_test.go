package cgroup

import (
	"strings"
	"testing"
	"testing/fstest"
)

const (
	mountsV2 = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	// A container without a cgroup namespace, on a host that has both versions.
	mountsV1 = `31 22 0:27 /docker/a /cg/memory ro - cgroup cgroup rw,memory
32 22 0:28 /docker/a /cg/cpuset ro - cgroup cgroup rw,cpuset
33 22 0:29 /docker/a /cg/cpu ro - cgroup cgroup rw,cpu,cpuacct
34 22 0:30 / /cg/unified ro - cgroup2 cgroup2 rw
`
	groupsV1  = "5:cpuset:/other\n4:memory:/docker/a\n3:cpu,cpuacct:/docker/a\n0::/\n"
	noLimitV1 = "9223372036854771712"
)

// host returns a file system with /proc's two files, and with pairs of names and contents below /cg.
func host(groups, mounts string, files ...string) fstest.MapFS {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(groups)}, "proc/self/mountinfo": {Data: []byte(mounts)}}
	for i := 0; i < len(files); i += 2 {
		root["cg/"+files[i]] = &fstest.MapFile{Data: []byte(files[i+1] + "\n")}
	}
	return root
}

func unit(files ...string) fstest.MapFS { return host("0::/slice/unit\n", mountsV2, files...) }

func TestLimits(t *testing.T) {
	for name, c := range map[string]struct {
		root   fstest.MapFS
		memory int64
		cpus   float64
	}{
		"another system":        {},
		"no controllers":        {root: unit("slice/unit/cgroup.procs", "1")},
		"no limits":             {root: unit("slice/unit/memory.max", "max", "slice/unit/memory.high", "max", "slice/unit/cpu.max", "max 100000")},
		"only memory.high":      {root: unit("slice/unit/memory.max", "max", "slice/unit/memory.high", "700"), memory: 700},
		"a lower memory.high":   {root: unit("slice/unit/memory.max", "900", "slice/unit/memory.high", "700"), memory: 700},
		"a lower memory.max":    {root: unit("slice/unit/memory.max", "500", "slice/unit/memory.high", "700"), memory: 500},
		"a memory.high of zero": {root: unit("slice/unit/memory.max", "500", "slice/unit/memory.high", "0"), memory: 1},
		"a parent's limits": {
			root:   unit("slice/unit/memory.max", "900", "slice/memory.high", "300", "slice/unit/cpu.max", "200000 100000", "slice/cpu.max", "25000 50000"),
			memory: 300, cpus: 0.5,
		},
		"a cgroup namespace": {root: host("0::/\n", mountsV2, "memory.max", "900", "cpu.max", "125000 100000"), memory: 900, cpus: 1.25},
		"two mounts": {
			root:   host("0::/a\n", "29 22 0:26 /a /cg/own rw - cgroup2 none rw\n"+mountsV2, "own/memory.max", "900", "a/memory.max", "900", "memory.max", "300"),
			memory: 300,
		},
		"escaped names": {
			root:   host("0::/a\\x2db:c\n", `30 22 0:26 /a\134x2db:c /cg/a\040b rw - cgroup2 none rw`, "a b/memory.max", "900"),
			memory: 900,
		},
		"version 1": {
			root:   host(groupsV1, mountsV1, "memory/memory.limit_in_bytes", "900", "cpu/cpu.cfs_quota_us", "50000", "cpu/cpu.cfs_period_us", "100000"),
			memory: 900, cpus: 0.5,
		},
		"version 1 without limits": {
			root: host(groupsV1, mountsV1, "memory/memory.limit_in_bytes", noLimitV1, "cpu/cpu.cfs_quota_us", "-1"),
		},
		"version 1 with a hidden parent": {
			root: host(groupsV1, mountsV1, "memory/memory.limit_in_bytes", noLimitV1,
				"memory/memory.stat", "cache 1\nhierarchical_memory_limit 300\nrss 2", "cpu/cpu.cfs_quota_us", "-1"),
			memory: 300,
		},
	} {
		if got, err := Memory(c.root); got != c.memory || err != nil {
			t.Errorf("%s: got %d bytes, %v, want %d", name, got, err, c.memory)
		}
		if got, err := CPUs(c.root); got != c.cpus || err != nil {
			t.Errorf("%s: got %v cores, %v, want %v", name, got, err, c.cpus)
		}
	}
}

func TestUnknownLimitsAreErrors(t *testing.T) {
	for name, c := range map[string]struct {
		root fstest.MapFS
		want string
	}{
		"no mount":              {host("0::/\n", "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"), "cgroup / is not mounted"},
		"no directory":          {unit("slice/memory.max", "900"), "cgroup /slice/unit is not mounted"},
		"outside the namespace": {host("0::/../cg\n", mountsV2, "memory.max", "900"), "cgroup /../cg is not mounted"},
		"a similar name":        {host("4:memory,cpu:/docker/ab\n", mountsV1, "memory/b/x", "", "cpu/b/x", ""), "is not mounted"},
		"no number":             {unit("slice/unit/memory.high", "1G", "slice/unit/cpu.max", "1G 1"), `has "1G", want a number or max`},
		"a missing field":       {unit("slice/unit/memory.max", "", "slice/unit/cpu.max", "50000"), `has "", want a number or max`},
		"an unreadable file":    {unit("slice/unit/memory.max/x", "", "slice/unit/cpu.max/x", ""), "cg/slice/unit/"},
	} {
		if got, err := Memory(c.root); got != 0 || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %d bytes, %v, want the error %q", name, got, err, c.want)
		}
		if got, err := CPUs(c.root); got != 0 || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v cores, %v, want the error %q", name, got, err, c.want)
		}
	}
}

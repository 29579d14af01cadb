package server

import (
	"io/fs"
	"log/slog"
	"os"
	"strconv"

	physical "github.com/pbnjay/memory"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/host/cgroup"
	"github.com/manykv/manykv/internal/memory"
)

const (
	// MinMemory is the smallest value of the setting memory.
	MinMemory = cluster.MinMemory
	// machineShare is the divisor for a machine's memory. Without a container, the node cannot know
	// what else runs there, and the page cache needs room too.
	machineShare = 4
	// minGoLimit is the limit below which the collector of even an idle node would run constantly.
	minGoLimit = 128 << 20
)

// Host describes the memory that a process may use. A size of 0 means unknown or unlimited.
type Host struct {
	machine   int64 // physical memory
	container int64 // limit of the process's cgroup
	goLimit   int64 // GOMEMLIMIT
	nodes     int64 // how many nodes share the machine or container

	cgroupError string // why the limit of the cgroup is unknown; "" if it is known, or there is none
}

// ReadHost returns the limits of this process. localNodes is the size of the local cluster that it belongs to, or 0.
func ReadHost(lookupEnv LookupEnv, localNodes int) Host {
	return readHost(os.DirFS("/"), lookupEnv, localNodes)
}

func readHost(root fs.FS, lookupEnv LookupEnv, localNodes int) Host {
	container, err := cgroup.Memory(root)
	h := Host{machine: int64(physical.TotalMemory()), container: container, nodes: int64(localNodes)}
	if err != nil {
		h.cgroupError = err.Error()
	}
	if text, ok := lookupEnv("GOMEMLIMIT"); ok {
		h.goLimit, _ = config.Size(text) // 0 for "off"; Go's runtime has refused other texts
	}
	return h
}

// Usable returns the lowest of the limits of the machine, the container and GOMEMLIMIT, or 0 if none is known.
func (h Host) Usable() int64 {
	var lowest int64
	for _, limit := range []int64{h.machine, h.container, h.goLimit} {
		if limit > 0 && (lowest == 0 || limit < lowest) {
			lowest = limit
		}
	}
	return lowest
}

// defaultMemory returns the default of the setting memory, and its source. It is 0 if nothing is known.
func (h Host) defaultMemory() (bytes int64, source string) {
	source = "unknown"
	switch {
	case h.container > 0 && (h.machine == 0 || h.container < h.machine):
		bytes, source = h.container, "the container's limit"
	case h.machine > 0:
		bytes, source = max(h.machine/machineShare, MinMemory), "a quarter of the machine"
	}
	if h.nodes > 1 && bytes > 0 {
		bytes, source = bytes/h.nodes, source+", shared by "+strconv.FormatInt(h.nodes, 10)+" nodes"
	}
	if h.goLimit > 0 && (bytes == 0 || h.goLimit < bytes) {
		return h.goLimit, "GOMEMLIMIT"
	}
	return bytes, source
}

// memoryChoice is the memory with which a node runs.
type memoryChoice struct {
	cluster.MemoryPlan        // its GoLimit respects GOMEMLIMIT; 0 means no limit
	memory             int64  // the value for cluster.Config.Memory
	source             string // where memory comes from
	warning            string // set if the node may exceed its memory, or cannot use it
}

// chooseMemory applies the default of the setting memory to a valid configuration. A default never
// keeps a node from starting.
func (h Host) chooseMemory(node cluster.Config) memoryChoice {
	m, explicit := memoryChoice{source: "the setting memory"}, node.Memory != 0
	if !explicit {
		node.Memory, m.source = h.defaultMemory()
		if node.Memory > 0 && node.Memory < MinMemory {
			m.warning = "the default of memory is only " + inMiB(node.Memory) + "; the node uses the minimum, " + inMiB(MinMemory)
			node.Memory = MinMemory
		}
		if err := node.Check(); err != nil {
			m.warning = "the node may exceed the default of memory: " + err.Error()
			node.Memory, m.source = 0, "the sizes of caches and buffers"
		}
	}
	m.memory, m.MemoryPlan = node.Memory, node.MemoryPlan()
	ceiling := h.goLimit
	if m.memory == 0 && ceiling == 0 { // the kernel would kill a node whose garbage outgrows its container
		ceiling = h.container / 20 * 19
	}
	if rest := ceiling - m.ValueCacheBytes; !explicit && rest >= minGoLimit {
		ceiling = rest // Go does not count the value cache
	}
	if ceiling > 0 && (m.GoLimit == 0 || ceiling < m.GoLimit) {
		m.GoLimit = ceiling
		if explicit {
			m.warning = "GOMEMLIMIT is lower than the heap that the setting memory plans for, which slows the node down; unset GOMEMLIMIT or lower memory"
		}
	}
	if explicit && h.container > 0 && m.memory > h.container {
		m.warning = "the setting memory exceeds the container's limit of " + inMiB(h.container) + "; the kernel may throttle or kill the node"
	}
	return m
}

// limitMemory chooses the node's memory, logs it, sets Go's limit, and returns the configuration with it.
func (s *Server) limitMemory(node cluster.Config) cluster.Config {
	s.memory = s.Host.chooseMemory(node)
	s.memory.log(s.Logger)
	if s.Host.cgroupError != "" && node.Memory == 0 {
		s.Logger.Warn("cannot read the memory limit of the container or systemd unit; set memory", "error", s.Host.cgroupError)
	}
	if s.SetGoLimit != nil && s.memory.GoLimit > 0 {
		memory.OpenAccount(s.memory.GoLimit, s.SetGoLimit)
	}
	node.Memory = s.memory.memory
	return node
}

// loneCommandBytes returns how much one Redis client may use for commands on a quiet node. Unless the user
// set request_bytes, it admits the largest batch, whose buffer needs up to three times its size while it doubles.
func (s *Server) loneCommandBytes() int64 {
	if s.Config.RequestBytes != 0 {
		return 0
	}
	return 4 * int64(s.Config.limits().WithDefaults().BatchBytes)
}

func (m *memoryChoice) log(to *slog.Logger) {
	to.Info("memory divided", "memory", inMiB(m.memory), "source", m.source, "value_cache_bytes", inMiB(m.ValueCacheBytes),
		"cache_bytes", inMiB(m.CacheBytes), "write_buffer_bytes", inMiB(m.WriteBufferBytes), "event_bytes", inMiB(m.EventBytes),
		"request_bytes", inMiB(m.RequestBytes), "go_limit", inMiB(m.GoLimit))
	if m.warning != "" {
		to.Warn("check the node's memory", "why", m.warning)
	}
}

// inMiB formats a size in whole MiB, or a limit of 0 as "unlimited".
func inMiB(bytes int64) string {
	if bytes == 0 {
		return "unlimited"
	}
	return strconv.FormatInt(bytes>>20, 10) + "MiB"
}

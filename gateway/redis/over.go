package redis

import (
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Over returns a Store that uses a coordinator. Read-only commands use the given consistency level.
func Over(c *coordinator.Coordinator, level kv.Level) Store {
	write, read := coordinator.GroupWrites(c, c.NewSessions()), coordinator.GroupReads(c.Reading(level, nil))
	return Store{
		Read: read, State: read, Search: c, Write: write, Change: write, Buckets: c, Changes: c,
		Replicas:  func() int { return replicas(c.Map()) },
		Map:       c.Map,
		OldFormat: func() bool { return !c.Supports(kv.ChangesVersion) },
	}
}

// replicas returns the lowest number of replicas of any shard.
func replicas(m *sharding.Map) int {
	if m == nil {
		return 1
	}
	least := len(m.Nodes)
	for _, g := range m.Groups {
		least = min(least, len(g.Replicas))
	}
	return least
}

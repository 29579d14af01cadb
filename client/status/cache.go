package status

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

const (
	// A cache limits reads if it is at least fullPercent full, and its hit rate is below goodHitRate. A miss costs
	// about ten hits, so reads then take nearly twice as long.
	fullPercent, goodHitRate = 90, 0.9
	// minMisses in a minute cost about a second of processor time. Fewer don't matter.
	minMisses = 50_000
	// memoryPerCacheByte allows for the buffers and the heap, which take about a third of any added memory.
	memoryPerCacheByte = 1.5
)

// Cache is the state of a node's value cache.
type Cache struct {
	Bytes uint64 `json:"bytes"`
	Limit uint64 `json:"limit_bytes"`
	Pairs uint64 `json:"pairs"`
	// HitRate is the share of the keys read in the last minute that were in memory, from 0 to 1. It
	// is null if none were read.
	HitRate *float64 `json:"hit_rate"`
	// TooSmall means that the cache is full and that many reads miss it.
	TooSmall bool `json:"too_small,omitempty"`
	// Shortfall estimates how much the cache lacks, if the data being read does not fit and the disk is at its limit.
	Shortfall uint64 `json:"shortfall_bytes,omitempty"`
}

// newCache returns nil for a node whose program does not report its cache.
func newCache(s coordinator.CacheStatus) *Cache {
	if s.Limit == 0 {
		return nil
	}
	c := &Cache{Bytes: s.Bytes, Limit: s.Limit, Pairs: s.Pairs, Shortfall: s.Shortfall}
	if reads := s.RecentHits + s.RecentMisses; reads > 0 {
		c.HitRate = new(float64(s.RecentHits) / float64(reads))
		c.TooSmall = s.Bytes >= s.Limit/100*fullPercent && *c.HitRate < goodHitRate && s.RecentMisses >= minMisses
	}
	return c
}

// usage returns the size of the cache and its limit.
func (c *Cache) usage(format sizeFormat) string { return format(c.Bytes) + " of " + format(c.Limit) }

// hits returns the hit rate, rounded down so that 100% means no misses.
func (c *Cache) hits() string {
	if c.HitRate == nil {
		return "-"
	}
	return fmt.Sprintf("%d%%", int(*c.HitRate*100))
}

// cacheTable lists the nodes that report their cache. The table of nodes has no room for these columns in 80 characters.
func cacheTable(nodes []Node) [][]string {
	rows := [][]string{{"CACHE", "SIZE", "PAIRS", "HITS", "MEMORY LIMIT"}}
	for _, n := range nodes {
		if n.Cache == nil {
			continue
		}
		limit := "-"
		if n.MemoryLimit > 0 {
			limit = size(n.MemoryLimit)
		}
		rows = append(rows, []string{string(n.Node), n.Cache.usage(size), fmt.Sprint(n.Cache.Pairs), n.Cache.hits(), limit})
	}
	return rows
}

// cacheRemarks says whether more memory would help, and names the node that needs it most.
func (v *View) cacheRemarks() []string {
	if remark := v.shortfallRemark(); remark != "" {
		return []string{remark}
	}
	short := slices.DeleteFunc(slices.Clone(v.Nodes), func(n Node) bool { return n.Cache == nil || !n.Cache.TooSmall })
	if len(short) == 0 {
		return nil
	}
	worst := slices.MinFunc(short, func(a, b Node) int { return cmp.Compare(*a.Cache.HitRate, *b.Cache.HitRate) })
	return []string{fmt.Sprintf("More memory would speed up reads of existing keys: the cache of %s is full, and has %s of the keys "+
		"that are read. Raise the setting memory, or value_cache_bytes if you have set it.", worst.Node, worst.Cache.hits())}
}

// shortfallRemark names the nodes whose disks cannot keep up with the reads that don't fit into their caches. It
// returns "" if there are none.
func (v *View) shortfallRemark() string {
	var nodes []sharding.NodeID
	var largest uint64
	for _, n := range v.Nodes {
		if n.Cache != nil && n.Cache.Shortfall > 0 {
			nodes = append(nodes, n.Node)
			largest = max(largest, n.Cache.Shortfall)
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	return fmt.Sprintf("Reads are slow on %s: the data being read does not fit into the cache, and the disk is at its limit. "+
		"Raise the setting memory by about %s, or value_cache_bytes by %s if you have set it.",
		names(nodes), v.roughSize(uint64(memoryPerCacheByte*float64(largest))), v.roughSize(largest))
}

package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/manykv/manykv/cmd/internal/recovery"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

const (
	// firstStop is the lowest index for --stop-before: entry 1 founds a shard.
	firstStop = 2
	// maxListedBuckets limits the buckets in the text about a shard. The JSON has all.
	maxListedBuckets = 10
)

// parseStops parses the values of --stop-before.
func parseStops(values []string) (map[sharding.Shard]uint64, error) {
	stops := make(map[sharding.Shard]uint64)
	for _, text := range values {
		left, right, _ := strings.Cut(text, ":")
		number, shardErr := strconv.ParseUint(left, 10, 64)
		index, indexErr := strconv.ParseUint(right, 10, 64)
		if shardErr != nil || indexErr != nil || number > sharding.ShardLimit || index < firstStop {
			return nil, fmt.Errorf("--stop-before %q, want SHARD:INDEX such as 3:1500, with a shard from 0 to %d and an index of %d or more",
				text, sharding.ShardLimit, firstStop)
		}
		if other, twice := stops[sharding.Shard(number)]; twice && other != index {
			return nil, fmt.Errorf("--stop-before names shard %d twice: keep only %d:%d, which also leaves out all later entries", number, number, min(other, index))
		}
		stops[sharding.Shard(number)] = index
	}
	return stops, nil
}

// firstBuckets shortens a list of buckets.
func firstBuckets(names []string) []string {
	if more := len(names) - maxListedBuckets; more > 0 {
		return append(slices.Clone(names[:maxListedBuckets]), fmt.Sprintf("and %d more", more))
	}
	return names
}

// leftOut describes the entries that --stop-before leaves out, or returns "" if there are none.
func leftOut(plan *recovery.Plan) string {
	var text strings.Builder
	for i := range plan.Shards {
		s := &plan.Shards[i]
		if s.StopBefore == 0 {
			continue
		}
		if s.LeftOutTo < s.StopBefore {
			fmt.Fprintf(&text, "Shard %d was split off by an entry that is left out. It has no entries of its own.\n", s.Shard)
			continue
		}
		fmt.Fprintf(&text, "LEFT OUT of shard %d: everything from entry %d to %d. The log has %s of that:\n",
			s.Shard, s.StopBefore, s.LeftOutTo, terminal.Count(s.LeftOut, "entry", "entries"))
		var kinds, keys []string
		for _, kind := range slices.Sorted(maps.Keys(s.LeftOutKinds)) {
			kinds = append(kinds, fmt.Sprintf("%d %s", s.LeftOutKinds[kind], kind))
		}
		for _, key := range s.LeftOutKeys {
			keys = append(keys, strconv.Quote(key))
		}
		line := func(label string, items ...string) {
			if len(items) > 0 {
				fmt.Fprintf(&text, "  %-11s %s\n", label, strings.Join(items, ", "))
			}
		}
		line("commands:", kinds...)
		line("buckets:", firstBuckets(s.LeftOutBuckets)...)
		line("first keys:", keys...)
		line("to see all:", fmt.Sprintf("manykv debug log --data-dir %s --shard %d --from %d --all --values", s.LeftOutIn, s.Shard, s.StopBefore))
	}
	if text.Len() > 0 {
		text.WriteString("These writes are MISSING in the new cluster. If any node got past them, they may have been acknowledged.\n")
	}
	return text.String()
}

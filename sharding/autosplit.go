package sharding

import (
	"cmp"
	"slices"
)

const (
	// SplitBytes is the size over which a shard should be split, as long as the cluster has fewer than
	// MaxShardsPerNode for each node. Moving it takes two minutes at 64 MiB/s.
	SplitBytes = 8 << 30
	// MaxShardsPerNode limits automatic splits. A batch pays for each shard that it touches, and on the
	// same nodes more shards only make moves smaller.
	MaxShardsPerNode = 4
	// shardsPerCopyset is low because each shard costs a batch one Raft round. With two, a node's network and a second
	// core can be relieved without waiting for a split.
	shardsPerCopyset = 2
)

// Split is a shard that should be halved.
type Split struct {
	Shard Shard
	// Oversized means that it is larger than SplitBytes. Otherwise it is one of the widest, and the cluster has
	// MissingShards.
	Oversized bool
}

// FirstShards returns the default number of shards of a new cluster: two for each copyset, or as many more as it
// takes to give all nodes the same load. If replicas is 0, it is ReplicasPerShard.
func FirstShards(nodes, replicas int) int {
	shards := 1
	for !suffice(shards, true, nodes, cmp.Or(replicas, ReplicasPerShard)) {
		shards++
	}
	return shards
}

// suffice reports whether a number of shards can spread the data over the nodes. Fewer than ShardsPerNode for each
// must be equally wide, and divide without a remainder.
func suffice(shards int, equal bool, nodes, replicas int) bool {
	if nodes <= replicas { // each node has all the data
		return shards >= shardsPerCopyset
	}
	return shards >= ShardsPerNode*nodes || equal && shards >= shardsPerCopyset*(nodes/replicas) && shards*replicas%nodes == 0
}

// MissingShards returns how many splits it takes until the nodes that stay can share the data evenly, apart from a
// split in progress.
func (m *Map) MissingShards() (missing int) {
	var widths []int
	for i := range m.Groups {
		for _, c := range splitCandidates(&m.Groups[i]) {
			widths = append(widths, c.slots)
		}
	}
	for nodes := len(m.Active()); ; missing++ {
		widest := slices.Max(widths)
		if suffice(len(widths), equallyWide(slices.Min(widths), widest), nodes, m.Replicas) {
			return missing
		}
		at := slices.Index(widths, widest)
		widths = slices.Replace(widths, at, at+1, widest/2, widest-widest/2)
	}
}

// equallyWide allows for the remainders of divisions.
func equallyWide(narrower, wider int) bool { return wider-narrower <= 1 }

// splitRoom returns how many more automatic splits the limits allow, apart from one in progress.
func (m *Map) splitRoom() int {
	room := min(ShardLimit, MaxShardsPerNode*len(m.Active())) - len(m.Groups)
	if m.Splitting() != nil {
		room--
	}
	return max(0, room)
}

// SaturatedSplits returns the widest shards if all of them are saturated, and there is room for all their halves. A
// batch waits for its slowest shard, so halving only some would gain nothing. And hashed keys load all shards alike, so
// if only some are saturated, that is due to single slots, which no split divides.
func (m *Map) SaturatedSplits(saturated []Shard) (due []Shard) {
	widest, _ := m.Widest()
	for i := range m.Groups {
		g := &m.Groups[i]
		if !equallyWide(g.Range.Slots(), m.Group(widest).Range.Slots()) {
			continue
		}
		if !slices.Contains(saturated, g.Shard) {
			return nil
		}
		due = append(due, g.Shard)
	}
	if len(due) > m.splitRoom() {
		return nil
	}
	return due
}

// DueSplits returns the shards that should be halved, apart from one that is splitting: first those that
// are too large, the largest first, and then the widest ones until no shards are missing. sizes has the
// bytes of each shard that a split can divide, as far as they are known.
//
// A shard appears once, even if its halves will be due, too. The splits never lead to more than
// MaxShardsPerNode shards for each node, nor to more than ShardLimit. A shard with a single slot is never due.
func (m *Map) DueSplits(sizes map[Shard]uint64) (due []Split) {
	var candidates []splitCandidate
	for i := range m.Groups {
		g := &m.Groups[i]
		if g.Child == Meta && sizes[g.Shard] > SplitBytes && g.Range.Slots() > 1 {
			due = append(due, Split{Shard: g.Shard, Oversized: true})
			candidates = append(candidates, halves(g.Range.Slots())...)
		} else {
			candidates = append(candidates, splitCandidates(g)...)
		}
	}
	slices.SortStableFunc(due, func(a, b Split) int { return cmp.Compare(sizes[b.Shard], sizes[a.Shard]) })
	for range m.MissingShards() - len(due) {
		widest := 0
		for i, c := range candidates {
			if w := candidates[widest]; c.slots > w.slots || c.slots == w.slots && w.waits() && !c.waits() {
				widest = i
			}
		}
		c := candidates[widest]
		if c.shard != Meta {
			due = append(due, Split{Shard: c.shard})
		}
		candidates = slices.Replace(candidates, widest, widest+1, halves(c.slots)...)
	}
	return due[:min(len(due), m.splitRoom())]
}

// splitCandidate is a shard, or a part of one that an earlier split will create.
type splitCandidate struct {
	shard  Shard // Meta for a part
	slots  int
	moving bool
}

// splitCandidates returns a shard, or its parts if it is splitting.
func splitCandidates(g *Group) []splitCandidate {
	if g.Child == Meta {
		return []splitCandidate{{g.Shard, g.Range.Slots(), g.Moving()}}
	}
	first := int(g.ChildFirst - g.Range.First)
	return []splitCandidate{{slots: first}, {slots: g.Range.Slots() - first}}
}

// waits reports whether the candidate cannot be split yet.
func (c splitCandidate) waits() bool { return c.shard == Meta || c.moving }

func halves(slots int) []splitCandidate {
	return []splitCandidate{{slots: slots / 2}, {slots: slots - slots/2}}
}

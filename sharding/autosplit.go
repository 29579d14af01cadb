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
)

// Split is a shard that should be halved.
type Split struct {
	Shard Shard
	// Oversized means that it is larger than SplitBytes. Otherwise the cluster has fewer than
	// ShardsPerNode shards for each node, and this is one of the widest.
	Oversized bool
}

// MissingShards returns how many splits it takes until there are ShardsPerNode shards for each node
// that stays, apart from a split in progress.
func (m *Map) MissingShards() int { return max(0, ShardsPerNode*len(m.Active())-m.shardsAfterSplit()) }

func (m *Map) shardsAfterSplit() int {
	if m.Splitting() != nil {
		return len(m.Groups) + 1
	}
	return len(m.Groups)
}

// DueSplits returns the shards that should be halved, apart from one that is splitting: first those that
// are too large, the largest first, and then the widest ones until no shards are missing. sizes has the
// bytes of each shard that a split can divide, as far as they are known. Hashed keys spread the load evenly, so load is no reason.
//
// A shard appears once, even if its halves will be due, too. The splits never lead to more than
// MaxShardsPerNode shards for each node, nor to more than ShardLimit. A shard with a single slot is never due.
func (m *Map) DueSplits(sizes map[Shard]uint64) (due []Split) {
	var candidates []splitCandidate
	for i := range m.Groups {
		switch g := &m.Groups[i]; {
		case g.Child != Meta:
			first := int(g.ChildFirst - g.Range.First)
			candidates = append(candidates, splitCandidate{slots: first}, splitCandidate{slots: g.Range.Slots() - first})
		case sizes[g.Shard] > SplitBytes && g.Range.Slots() > 1:
			due = append(due, Split{Shard: g.Shard, Oversized: true})
			candidates = append(candidates, halves(g.Range.Slots())...)
		default:
			candidates = append(candidates, splitCandidate{g.Shard, g.Range.Slots(), g.Moving()})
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
	room := min(ShardLimit, MaxShardsPerNode*len(m.Active())) - m.shardsAfterSplit()
	return due[:min(len(due), max(0, room))]
}

// splitCandidate is a shard, or a part of one that an earlier split will create.
type splitCandidate struct {
	shard  Shard // Meta for a part
	slots  int
	moving bool
}

// waits reports whether the candidate cannot be split yet.
func (c splitCandidate) waits() bool { return c.shard == Meta || c.moving }

func halves(slots int) []splitCandidate {
	return []splitCandidate{{slots: slots / 2}, {slots: slots - slots/2}}
}

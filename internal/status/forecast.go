package status

import (
	"fmt"
	"slices"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// forecast is the result of the splits and moves that are due. It is an estimate: it splits first, whereas the
// cluster does both at once.
type forecast struct {
	m     *sharding.Map // the final map
	moves int           // including those in progress
	slots int           // the slots of all replicas that these moves copy
}

// MovesLeft estimates how many replicas still have to move.
func (v *View) MovesLeft() int { return v.forecast().moves }

func (v *View) forecast() forecast { return v.forecastFrom(v.afterSplits()) }

func (v *View) forecastFrom(start *sharding.Map) forecast {
	m := *start
	m.Groups = slices.Clone(m.Groups)
	zones := make(sharding.Zones)
	for _, n := range v.Nodes {
		if n.Zone != "" { // the cluster may not know that of a new node yet
			zones[n.Node] = n.Zone
		}
	}
	f, lost := forecast{m: &m}, v.health.In(health.Lost)
	apply := func(moves []sharding.Move) bool {
		for _, mv := range moves { // in place: Map.WithMoved is too slow for hundreds of moves
			g := m.Group(mv.Shard)
			g.Replicas = slices.DeleteFunc(append(slices.Clone(g.Replicas), mv.Adding), func(id sharding.NodeID) bool { return id == "" || id == mv.Removing })
			g.Adding, g.Removing = "", ""
			if mv.Shard != sharding.Meta && mv.Adding != "" {
				f.slots += g.Range.Slots()
			}
		}
		f.moves += len(moves)
		return len(moves) > 0
	}
	apply(m.Moves())
	for more := true; more; {
		moves, _ := v.plannedMoves(&m, zones, lost)
		for _, mv := range moves { // the map counts them, which makes gathering end
			if next, err := m.WithMove(mv); err == nil {
				m = *next
			}
		}
		more = apply(moves)
	}
	return f
}

// afterSplits returns the map after the splits that are due and possible. If there are any, it lacks the moves
// in progress, which the forecast then plans again.
func (v *View) afterSplits() *sharding.Map {
	sizes := v.sizes()
	if v.nextSplit(sizes) == "" {
		return v.m
	}
	still := *v.m
	still.Groups = slices.Clone(still.Groups)
	for i := range still.Groups {
		still.Groups[i].Adding, still.Groups[i].Removing = "", "" // a shard cannot split while it moves
	}
	m := &still
	if g := m.Splitting(); g != nil {
		next, err := m.WithPublished(g.Shard, 0)
		if err != nil {
			return v.m
		}
		m = next
	}
	for split := len(v.clusterObstacles()) == 0; split; {
		split = false
		for _, due := range m.DueSplits(sizes) {
			g := m.Group(due.Shard)
			if v.ShardObstacle(g) != "" {
				continue
			}
			if next, err := m.WithSplit(g.Shard, g.Range.Middle()); err == nil {
				half := sizes[g.Shard] / 2
				m = next
				split = true
				sizes[g.Shard] = half
				sizes[sharding.Shard(len(next.Groups))] = half
			}
		}
	}
	return m
}

// minAnnouncedBytes is the smallest size worth announcing. Sizes omit what is only in a node's log and memory, which may be all
// the data of a small cluster.
const minAnnouncedBytes = 100e6

// DescribeGrowth says what will happen now that a node has joined a cluster that had the map before.
func (v *View) DescribeGrowth(before *sharding.Map, id sharding.NodeID) string {
	m := v.forecast().m
	text := ""
	if splits := len(m.Groups) - len(before.Groups); splits > 0 {
		text = terminal.Count(splits, "shard", "shards") + " will be split, and "
	}
	slots := 0
	for i := range m.Groups {
		if g := &m.Groups[i]; g.Holds(id) {
			slots += g.Range.Slots()
		}
	}
	switch slots {
	case 0:
		return text + fmt.Sprintf("%s will get no data for now", id)
	case sharding.Slots:
		text += fmt.Sprintf("%s will get a copy of all data", id)
	default:
		text += fmt.Sprintf("%s will get replicas of about %.0f%% of the data", id, max(100*float64(slots)/sharding.Slots, 1))
	}
	if bytes := uint64(slots) * v.bytesPerSlot(); bytes >= minAnnouncedBytes {
		text += " (" + RoughSize(bytes) + ")"
	}
	return text
}

// bytesPerSlot returns the average size of a slot on disk. Hashed keys spread evenly.
func (v *View) bytesPerSlot() uint64 {
	var bytes, slots uint64
	for shard, size := range v.sizes() {
		bytes, slots = bytes+size, slots+uint64(v.m.Group(shard).Range.Slots())
	}
	return bytes / max(slots, 1)
}

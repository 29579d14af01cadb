package sharding_test

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/sharding"
)

// wanted returns how many replicas a group should have.
func wanted(m *sharding.Map, g *sharding.Group) int {
	active := len(m.Active())
	if g.Shard != sharding.Meta {
		return min(m.Replicas, active)
	}
	return map[bool]int{true: 5, false: min(3, active)}[active >= 5]
}

// copies returns how many replicas a group has on nodes that stay.
func copies(m *sharding.Map, g *sharding.Group) (n int) {
	for _, id := range g.Replicas {
		if node, _ := m.Node(id); !node.Leaving {
			n++
		}
	}
	return n
}

// step makes the next move of the plan, from start to end, and checks what holds for each: the maps
// are valid, one epoch apart, and no group has fewer copies on nodes that stay than before, unless
// it had too many. ok is false at the plan's end.
func step(t fataler, m *sharding.Map, zones sharding.Zones, away ...sharding.NodeID) (next *sharding.Map, mv sharding.Move, ok bool) {
	t.Helper()
	mv, ok = nextMove(m, zones, away)
	if again, okAgain := nextMove(m, zones, away); again != mv || okAgain != ok {
		t.Fatalf("the next move is %v, then %v", mv, again)
	}
	if !ok {
		return m, mv, false
	}
	for s := range sharding.Shard(len(m.Groups) + 1) {
		g := m.Group(s)
		if slices.Contains(away, mv.Adding) && copies(m, g) < wanted(m, g) && slices.ContainsFunc(m.Active(), func(id sharding.NodeID) bool {
			return !slices.Contains(away, id) && !g.Holds(id)
		}) {
			t.Fatalf("%v, which is away, like all of %v: others can take a copy of shard %d: %s", mv, away, s, describe(m))
		}
	}
	before := clone(m)
	begun := validMap(t)(m.WithMove(mv))
	if other, ok := nextMove(begun, zones, away); ok {
		t.Fatalf("a move %v while %v is under way", other, mv)
	}
	next = validMap(t)(begun.WithMoved(mv.Shard))
	if !reflect.DeepEqual(m, before) {
		t.Fatalf("the move %v edited the map it was planned on", mv)
	}
	for _, m := range []*sharding.Map{begun, next} {
		if err := m.Validate(); err != nil {
			t.Fatalf("%v: %v", mv, err)
		}
	}
	if next.Epoch != m.Epoch+2 {
		t.Fatalf("%v: epoch %d after %d, want two more", mv, next.Epoch, m.Epoch)
	}
	g, was := next.Group(mv.Shard), m.Group(mv.Shard)
	if now, minCopies := copies(next, g), min(copies(m, was), wanted(m, was)); now < minCopies || len(g.Replicas) < min(len(was.Replicas), wanted(m, was)) {
		t.Fatalf("%v: %d copies on nodes that stay, %d in all, of %d and %d before", mv, now, len(g.Replicas), copies(m, was), len(was.Replicas))
	}
	return next, mv, true
}

// followThePlan completes the current moves and then all moves of the plan.
func followThePlan(t fataler, m *sharding.Map, zones sharding.Zones, away ...sharding.NodeID) *sharding.Map {
	t.Helper()
	m = clone(m)
	m.Epoch, m.Meta.Generation = 1, 1 // far from overflowing
	maxMoves := 0                     // each replica moves, comes or goes a few times
	for i := range m.Groups {
		m.Groups[i].Generation = 1
		maxMoves += 3 * (len(m.Groups[i].Nodes()) + m.Replicas)
	}
	maxMoves += 3 * (len(m.Meta.Nodes()) + 5)
	for _, mv := range m.Moves() {
		m = validMap(t)(m.WithMoved(mv.Shard))
	}
	if g := m.Splitting(); g != nil {
		m = validMap(t)(m.WithPublished(g.Shard, 1))
	}
	for moves := 0; ; moves++ {
		next, _, ok := step(t, m, zones, away...)
		if !ok {
			return m
		}
		if moves > maxMoves {
			t.Fatalf("more than %d moves", maxMoves)
		}
		m = next
	}
}

// share returns how much of its lane a shard has.
func share(m *sharding.Map, g *sharding.Group) float64 {
	return float64(g.Range.Slots()) / float64(m.Lane(m.LaneOf(g.Range.First)).Slots())
}

// uneven is a difference between two nodes that is too large, in lanes. Shares are rounded.
const uneven = 1.6

// spreadOf returns the maximum difference between two nodes that stay, in lanes of which they have
// replicas, and which they lead.
func spreadOf(m *sharding.Map) (held, led float64) {
	holds, leads := make(map[sharding.NodeID]float64), make(map[sharding.NodeID]float64)
	for i := range m.Groups {
		g := &m.Groups[i]
		leads[g.Replicas[0]] += share(m, g)
		for _, id := range g.Replicas {
			holds[id] += share(m, g)
		}
	}
	between := func(load map[sharding.NodeID]float64) float64 {
		lowest, highest := math.Inf(1), 0.0
		for _, id := range m.Active() {
			lowest, highest = min(lowest, load[id]), max(highest, load[id])
		}
		return highest - lowest
	}
	return between(holds), between(leads)
}

// settled checks that the plan has left nothing undone at its end.
func settled(t fataler, m *sharding.Map) {
	t.Helper()
	for s := range sharding.Shard(len(m.Groups) + 1) {
		g := m.Group(s)
		if len(g.Replicas) != wanted(m, g) || copies(m, g) != len(g.Replicas) {
			t.Fatalf("shard %d has %d replicas, %d of them on nodes that stay, want %d: %s", s, len(g.Replicas), copies(m, g), wanted(m, g), describe(m))
		}
	}
}

// randomHistory founds a cluster and lets nodes join, leave, be replaced and be forgotten while shards
// move and split; some of the moves are aborted. draw chooses the zone of a new node.
func randomHistory(t *rapid.T, draw func(*rapid.T) string) (*sharding.Map, sharding.Zones) {
	m, err := sharding.Found(42, someNodes(rapid.IntRange(1, 6).Draw(t, "nodes")),
		rapid.IntRange(1, 24).Draw(t, "shards"), rapid.IntRange(1, 5).Draw(t, "replicas"))
	if err != nil {
		t.Fatal(err)
	}
	first, zones := m, make(sharding.Zones)
	for _, n := range m.Nodes {
		zones[n.ID] = draw(t)
	}
	named := len(m.Nodes)
	node := func(t *rapid.T) sharding.NodeID { return rapid.SampledFrom(m.Nodes).Draw(t, "node").ID }
	try := func(t *rapid.T, next *sharding.Map, err error) {
		if err != nil {
			t.Skip(err) // what is refused is TestChanges'
		}
		m = next
	}
	t.Repeat(map[string]func(*rapid.T){
		"comes": func(t *rapid.T) {
			if len(m.Nodes) == 9 {
				t.Skip("enough nodes")
			}
			id := sharding.NodeID(fmt.Sprintf("n%02d", named))
			m, zones[id] = validMap(t)(m.WithNode(sharding.Node{ID: id})), draw(t)
			named++
		},
		"leaves": func(t *rapid.T) {
			heir := rapid.SampledFrom([]sharding.NodeID{"", "", m.Nodes[len(m.Nodes)-1].ID}).Draw(t, "heir")
			next, err := m.WithLeaving(node(t), heir)
			try(t, next, err)
		},
		"is replaced": func(t *rapid.T) {
			id := node(t)
			next, err := m.WithStorage(id, rapid.Uint64().Draw(t, "storage"), "h:1")
			try(t, next, err)
			zones[id] = draw(t) // perhaps on another machine
		},
		"is forgotten": func(t *rapid.T) {
			next, err := m.WithoutNode(node(t))
			try(t, next, err)
		},
		"moves begin": func(t *rapid.T) {
			m, _ = beginMoves(t, m, zones)
		},
		"a move ends": func(t *rapid.T) {
			g := m.Moving()
			if g == nil {
				t.Skip("no move")
			}
			next, err := m.WithMoved(g.Shard)
			if rapid.Bool().Draw(t, "in vain") {
				next, err = m.WithAbort(g.Shard)
			}
			m = validMap(t)(next, err)
		},
		"a split begins": func(t *rapid.T) {
			first := rapid.Uint16Range(0, sharding.Slots-1).Draw(t, "slot")
			next, err := m.WithReserved(m.GroupOf(first).Shard, first)
			try(t, next, err)
		},
		"a split ends": func(t *rapid.T) {
			g := m.Splitting()
			if g == nil {
				t.Skip("no split")
			}
			m = validMap(t)(m.WithPublished(g.Shard, rapid.Uint64().Draw(t, "split index")))
		},
		"some moves": func(t *rapid.T) {
			if m.Moving() != nil {
				t.Skip("a move")
			}
			for range rapid.IntRange(1, 20).Draw(t, "moves") {
				m, _, _ = step(t, m, zones)
			}
		},
		"": func(t *rapid.T) {
			if err := m.Validate(); err != nil {
				t.Fatal(err)
			}
			lanesStay(t, first, m)
			staysOnTheWire(t, m)
		},
	})
	return m, zones
}

// forgetLeaving removes the nodes that have left from a map, which causes no move.
func forgetLeaving(t fataler, m *sharding.Map, zones sharding.Zones) *sharding.Map {
	t.Helper()
	for _, n := range m.Nodes {
		if n.Leaving {
			m = validMap(t)(m.WithoutNode(n.ID))
		}
	}
	if mv, ok := nextMove(m, zones, nil); ok {
		t.Fatalf("forgetting who left makes a move %v", mv)
	}
	return m
}

func TestThePlanSettlesEveryCluster(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, zones := randomHistory(t, func(*rapid.T) string { return "" })
		m = followThePlan(t, m, zones)
		settled(t, m)
		if held, _ := spreadOf(m); held > uneven {
			t.Fatalf("one node has %v lanes more than another: %s", held, describe(m))
		}
		m = forgetLeaving(t, m, zones)
		if _, led := spreadOf(m); led > uneven && m.Lanes == 0 {
			t.Fatalf("one node leads %v lanes more than another: %s", led, describe(m))
		}
		checkLeadersAgainstFollowers(t, m)
	})
}

// checkLeadersAgainstFollowers checks what holds even for shards of different widths, between which leaderships are not
// exchanged: no leader has much more to lead than one of its followers.
func checkLeadersAgainstFollowers(t *rapid.T, m *sharding.Map) {
	leads := make(map[sharding.NodeID]float64)
	for i := range m.Groups {
		leads[m.Groups[i].Replicas[0]] += share(m, &m.Groups[i])
	}
	for _, g := range m.Groups {
		for _, follower := range g.Replicas[1:] {
			if more := leads[g.Replicas[0]] - leads[follower]; more > uneven {
				t.Fatalf("the leader of shard %d leads %v lanes more than %s: %s", g.Shard, more, follower, describe(m))
			}
		}
	}
}

func TestPlansAreGolden(t *testing.T) {
	with := func(m *sharding.Map, ids ...sharding.NodeID) *sharding.Map {
		for _, id := range ids {
			m = validMap(t)(m.WithNode(sharding.Node{ID: id}))
		}
		return m
	}
	without := func(m *sharding.Map, id, heir sharding.NodeID) *sharding.Map {
		return validMap(t)(m.WithLeaving(id, heir))
	}
	for _, c := range []struct {
		name  string
		m     *sharding.Map
		moves string
		want  string // the replicas at the end, meta group first
	}{
		{"nothing to do", found(t, 3, 6, 3), "", "012 012 120 201 012 120 201"},
		{
			"two become three", with(found(t, 2, 4, 3), "n02"),
			"0 to n02, 1 to n02, 2 to n02, 3 to n02, 4 to n02",
			"012 201 102 012 102",
		},
		{
			"three become four", with(found(t, 3, 6, 3), "n03"),
			"1 from n00 to n03, 2 from n01 to n03, 3 from n02 to n03, 4 from n00 to n03",
			"012 132 230 301 312 012 201",
		},
		{
			"four become five", with(found(t, 4, 2, 1), "n04"),
			"0 to n03, 0 to n04",
			"01234 0 1",
		},
		{
			"three become two", without(found(t, 3, 3, 3), "n01", ""),
			"0 off n01, 1 off n01, 2 off n01, 3 off n01",
			"02 02 20 20",
		},
		{
			"five become four", without(found(t, 5, 2, 1), "n04", ""),
			"0 off n04, 0 off n03",
			"012 0 1",
		},
		{
			"five become three, the shards first that would have no majority", without(without(found(t, 5, 5, 3), "n03", ""), "n04", ""),
			"2 from n03 to n01, 5 from n03 to n00, 0 off n03, 0 off n04, 2 from n04 to n02, 3 from n03 to n00, 4 from n04 to n02, 5 from n04 to n01",
			"012 102 012 120 021 201",
		},
		{
			"a node's place is taken", without(with(found(t, 3, 3, 3), "n03"), "n01", "n03"),
			"0 from n01 to n03, 1 from n01 to n03, 2 from n01 to n03, 3 from n01 to n03",
			"032 302 023 203",
		},
		{
			"all nodes but a new one leave", without(without(with(found(t, 2, 1, 2), "n02"), "n00", ""), "n01", ""),
			"0 from n00 to n02, 0 off n01, 1 from n01 to n02, 1 off n00",
			"2 2",
		},
	} {
		var moves []string
		m := c.m
		for {
			next, mv, ok := step(t, m, nil)
			if !ok {
				break
			}
			m = next
			moves = append(moves, strings.TrimPrefix(mv.String(), "shard "))
		}
		if got := strings.Join(moves, ", "); got != c.moves {
			t.Errorf("%s: moves %s\nwant %s", c.name, got, c.moves)
		}
		groups := *m
		groups.Groups = slices.Insert(slices.Clone(m.Groups), 0, m.Meta)
		if got := placement(&groups); got != c.want {
			t.Errorf("%s: replicas %s, want %s", c.name, got, c.want)
		}
		settled(t, m)
	}
}

// An heir that cannot take a replica, because it has one or leaves too, does not
// stop the plan.
func TestHeirsThatCannotInherit(t *testing.T) {
	m := validMap(t)(found(t, 4, 2, 2).WithLeaving("n00", "n01")) // shard 1 is on n00 and n01
	if mv, ok := nextMove(m, nil, nil); !ok || mv != (sharding.Move{Shard: 1, Adding: "n02", Removing: "n00"}) {
		t.Errorf("the heir holds shard 1, and the next move is %v, %v", mv, ok)
	}
	m = validMap(t)(m.WithLeaving("n01", ""))
	m = followThePlan(t, m, nil)
	settled(t, m)
}

// n00 leads three shards and n03 none, but no shard is on both: leadership is handed on along the
// other nodes.
func TestLeadersAreEvenAlongChains(t *testing.T) {
	m := found(t, 4, 6, 2)
	for i, pair := range []string{"01", "01", "01", "12", "12", "23"} {
		m.Groups[i].Replicas = []sharding.NodeID{sharding.NodeID("n0" + pair[:1]), sharding.NodeID("n0" + pair[1:])}
	}
	m = validMap(t)(m.WithMove(sharding.Move{Shard: 6, Adding: "n01", Removing: "n03"}))
	m = validMap(t)(m.WithAbort(6))
	if got, want := placement(m), "01 01 01 12 12 23"; got != want {
		t.Errorf("after a move in vain replicas %s, want %s", got, want)
	}
	m = validMap(t)(m.WithMove(sharding.Move{Adding: "n03"})) // a move of the meta group: any move that ends is enough
	m = validMap(t)(m.WithMoved(sharding.Meta))
	if got, want := placement(m), "10 10 01 21 21 32"; got != want {
		t.Errorf("replicas %s, want %s", got, want)
	}
}

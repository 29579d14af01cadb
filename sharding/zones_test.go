package sharding_test

import (
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/sharding"
)

// fewestTogether returns the lowest possible number of a shard's replicas in the fullest zone: with
// at most that many from each zone there are enough nodes.
func fewestTogether(replicas int, nodes map[string]int) int {
	for perZone := 1; ; perZone++ {
		room := 0
		for _, n := range nodes {
			room += min(n, perZone)
		}
		if room >= replicas {
			return perZone
		}
	}
}

// zoned checks a cluster after its plan: no zone has more replicas of a shard than it must, and the
// nodes of a zone have equally many.
func zoned(t fataler, m *sharding.Map, zones sharding.Zones) {
	t.Helper()
	nodes := make(map[string]int)
	for _, id := range m.Active() {
		nodes[zones[id]]++
	}
	held := make(map[sharding.NodeID]float64)
	avoidable := make(map[string]bool) // "shard/zone" that may not be a majority
	for s := range sharding.Shard(len(m.Groups) + 1) {
		g := m.Group(s)
		together := make(map[string]int)
		highest := 0
		for _, id := range g.Replicas {
			together[zones[id]]++
			highest = max(highest, together[zones[id]])
			if s != sharding.Meta {
				held[id] += share(m, g)
			}
		}
		fewest := fewestTogether(len(g.Replicas), nodes)
		if highest != fewest {
			t.Fatalf("shard %d has %d replicas in a zone, %d would do: %v, %s", s, highest, fewest, zones, describe(m))
		}
		if survives := len(g.Replicas) - fewest; survives > len(g.Replicas)/2 {
			for zone := range nodes {
				avoidable[fmt.Sprint(s, "/", zone)] = true
			}
		}
	}
	for _, risk := range m.AtRisk(zones) {
		for _, s := range risk.Shards {
			if avoidable[fmt.Sprint(s, "/", risk.Zone)] {
				t.Fatalf("shard %d loses its majority with zone %s: %v, %s", s, risk.Zone, zones, describe(m))
			}
		}
	}
	lowest, highest := make(map[string]float64), make(map[string]float64)
	for zone := range nodes {
		lowest[zone] = math.Inf(1)
	}
	for _, id := range m.Active() {
		zone := zones[id]
		lowest[zone], highest[zone] = min(lowest[zone], held[id]), max(highest[zone], held[id])
		if highest[zone]-lowest[zone] > uneven {
			t.Fatalf("of zone %s one node has replicas of %v lanes, another of %v: %v, %s", zone, highest[zone], lowest[zone], zones, describe(m))
		}
	}
}

// TestReplicasStandInDifferentZones lets nodes join, leave and be replaced in up to five zones.
// Some begin without a zone and get it at the end.
func TestReplicasStandInDifferentZones(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"a", "b", "c", "d", "e"}[:rapid.IntRange(1, 5).Draw(t, "zones")]
		anywhere := func(t *rapid.T) string { return rapid.SampledFrom(names).Draw(t, "zone") }
		m, zones := randomHistory(t, func(t *rapid.T) string {
			if rapid.IntRange(0, 9).Draw(t, "zone is known") == 0 {
				return ""
			}
			return anywhere(t)
		})
		var away []sharding.NodeID
		for _, n := range m.Nodes {
			if rapid.IntRange(0, 4).Draw(t, "is away") == 0 {
				away = append(away, n.ID)
			}
		}
		m = followThePlan(t, m, zones, away...) // it ends with some unknown and some away, too
		settled(t, m)
		for _, id := range m.Unzoned(zones) {
			zones[id] = anywhere(t)
		}
		m = followThePlan(t, m, zones)
		settled(t, m)
		zoned(t, m, zones)
		forgetLeaving(t, m, zones)
	})
}

// A zone is lost: its nodes are removed, and new ones take their place.
func TestZonesAreLostAndReplaced(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		per, shards := rapid.IntRange(1, 4).Draw(t, "nodes in each zone"), rapid.IntRange(1, 24).Draw(t, "shards")
		m, zones := validMap(t)(sharding.Found(42, someNodes(3*per), shards, 3)), make(sharding.Zones)
		for i, n := range m.Nodes {
			zones[n.ID] = string("abc"[i/per]) // neighbours in the ring of the founding
		}
		m = followThePlan(t, m, zones)
		zoned(t, m, zones)
		if risks := m.AtRisk(zones); len(risks) > 0 {
			t.Fatalf("in three zones shards can lose their majority: %v", risks)
		}
		for _, n := range m.Nodes {
			if zones[n.ID] != "b" {
				continue
			}
			m = validMap(t)(m.WithLeaving(n.ID, ""))
			if rapid.Bool().Draw(t, "is moved at once") {
				m = followThePlan(t, m, zones)
			}
			other := sharding.NodeID("other-" + n.ID)
			m, zones[other] = validMap(t)(m.WithNode(sharding.Node{ID: other})), "d"
		}
		m = followThePlan(t, m, zones)
		settled(t, m)
		zoned(t, forgetLeaving(t, m, zones), zones)
	})
}

func TestMovesForZonesAreGolden(t *testing.T) {
	for _, c := range []struct {
		name          string
		nodes, shards int // each shard has three replicas
		zones         string
		moves, after  string
	}{
		{"as founded", 3, 3, "abc", "", "012 012 120 201"},
		{"no zones", 6, 2, "------", "", "01234 012 345"},
		{"one without a zone", 6, 2, "aabbc-", "", "01234 012 345"},
		{"neighbours", 6, 2, "aabbcc", "1 from n01 to n04, 2 from n04 to n01", "01234 042 315"},
		{"two zones", 4, 2, "aaab", "0 from n01 to n03, 1 from n01 to n03", "032 032 301"},
	} {
		m, zones := found(t, c.nodes, c.shards, 3), make(sharding.Zones)
		for i, n := range m.Nodes {
			zones[n.ID] = strings.Trim(c.zones[i:i+1], "-")
		}
		var moves []string
		for {
			next, mv, ok := step(t, m, zones)
			if !ok {
				break
			}
			m, moves = next, append(moves, strings.TrimPrefix(mv.String(), "shard "))
		}
		meta := *m
		meta.Groups = append([]sharding.Group{m.Meta}, m.Groups...)
		if got, at := strings.Join(moves, ", "), placement(&meta); got != c.moves || at != c.after {
			t.Errorf("%s: moves %q to %q, want %q to %q", c.name, got, at, c.moves, c.after)
		}
	}
}

// All nodes of a zone are gone, and one of them is removed: its replicas must not wait
// for the others.
func TestALostZoneIsNotWaitedFor(t *testing.T) {
	m, zones := found(t, 6, 6, 3), sharding.Zones{"n00": "a", "n01": "b", "n02": "c", "n03": "a", "n04": "b", "n05": "c"}
	m = validMap(t)(followThePlan(t, m, zones).WithLeaving("n01", ""))
	for {
		next, mv, ok := step(t, m, zones, "n01", "n04")
		if !ok {
			break
		}
		if mv.Adding == "n04" {
			t.Fatalf("the next move is %v, which is lost", mv)
		}
		m = next
	}
	settled(t, m)
	zoned(t, followThePlan(t, m, zones), zones) // n04 was not lost after all
}

// An heir in a crowded zone does not get a replica if nodes elsewhere can take it.
func TestZonesComeBeforeHeirs(t *testing.T) {
	m := validMap(t)(found(t, 5, 1, 3).WithLeaving("n01", "n03"))
	for zones, want := range map[string]sharding.NodeID{"abcbc": "n03", "abcab": "n04", "-----": "n03"} {
		at := make(sharding.Zones)
		for i, n := range m.Nodes {
			at[n.ID] = strings.Trim(zones[i:i+1], "-")
		}
		after := validMap(t)(m.WithMove(sharding.Move{Removing: "n01"})) // the meta group comes first, and has enough
		after = validMap(t)(after.WithMoved(sharding.Meta))
		if mv, ok := nextMove(after, at, nil); !ok || mv != (sharding.Move{Shard: 1, Adding: want, Removing: "n01"}) {
			t.Errorf("zones %s: the next move is %v, want shard 1 from n01 to %s", zones, mv, want)
		}
	}
}

func TestAtRisk(t *testing.T) {
	m := found(t, 4, 4, 3) // 012; 012 301 230 123
	for _, c := range []struct {
		zones sharding.Zones
		want  []sharding.ZoneRisk
		lack  []sharding.NodeID
	}{
		{nil, nil, nil},
		{sharding.Zones{"n00": "a", "n01": "b", "n02": "c", "n03": ""}, nil, []sharding.NodeID{"n03"}},
		{sharding.Zones{"n00": "b", "n01": "b", "n02": "a", "n03": "a"},
			[]sharding.ZoneRisk{{Zone: "a", Shards: []sharding.Shard{3, 4}}, {Zone: "b", Shards: []sharding.Shard{0, 1, 2}}}, nil},
	} {
		if got := m.AtRisk(c.zones); !reflect.DeepEqual(got, c.want) {
			t.Errorf("zones %v: got %v, want %v", c.zones, got, c.want)
		}
		if got := m.Unzoned(c.zones); len(got) != len(c.lack) || len(got) > 0 && !reflect.DeepEqual(got, c.lack) {
			t.Errorf("zones %v: %v have none, want %v", c.zones, got, c.lack)
		}
	}
	pairs := found(t, 2, 1, 2)
	if got := pairs.AtRisk(sharding.Zones{"n00": "a", "n01": "b"}); len(got) != 2 {
		t.Errorf("one of two replicas is no majority: got %v", got)
	}
}

func TestCheckZone(t *testing.T) {
	for zone, want := range map[string]string{
		"": "", "eu-1a": "", "Rack_7.2": "", strings.Repeat("z", 63): "",
		strings.Repeat("z", 64): "a zone's name of 64 bytes, want at most 63",
		"eu 1a":                 `zone "eu 1a", want letters, digits, '-', '_' and '.'`,
		"zürich":                `zone "zürich", want letters, digits, '-', '_' and '.'`,
	} {
		got := ""
		if err := sharding.CheckZone(zone); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", zone, got, want)
		}
	}
}

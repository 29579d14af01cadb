package sharding

import (
	"fmt"
	"slices"
)

// Zones maps each node to its zone, which is a failure domain such as a data centre or a rack. If a
// node is missing or has "", its zone is unknown.
type Zones map[NodeID]string

// maxZone is the maximum length of a zone's name: that of a Kubernetes label value.
const maxZone = 63

// CheckZone returns an error if a zone's name is invalid; "" means no zone.
func CheckZone(zone string) error {
	for _, c := range []byte(zone) {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_' && c != '.' {
			return fmt.Errorf("zone %q, want letters, digits, '-', '_' and '.'", zone)
		}
	}
	if len(zone) > maxZone {
		return fmt.Errorf("a zone's name of %d bytes, want at most %d", len(zone), maxZone)
	}
	return nil
}

// place is a failure domain: a zone, or a node whose zone is unknown.
type place struct {
	zone string
	node NodeID
}

func (z Zones) place(id NodeID) place {
	if zone := z[id]; zone != "" {
		return place{zone: zone}
	}
	return place{node: id}
}

// number numbers the places of nodes. It returns each node's place, and how many nodes each place has.
func (z Zones) number(nodes []NodeID) (placeOf, sizes []int) {
	numbers := make(map[place]int)
	for _, id := range nodes {
		at, known := numbers[z.place(id)]
		if !known {
			at = len(sizes)
			numbers[z.place(id)] = at
			sizes = append(sizes, 0)
		}
		sizes[at]++
		placeOf = append(placeOf, at)
	}
	return placeOf, sizes
}

// Unzoned returns the staying nodes whose zone is unknown, sorted; nil if no zone is known at all.
func (m *Map) Unzoned(zones Zones) []NodeID {
	active := m.Active()
	unknown := slices.DeleteFunc(slices.Clone(active), func(id NodeID) bool { return zones[id] != "" })
	if len(unknown) == len(active) {
		return nil
	}
	return unknown
}

// ZoneRisk is a zone whose loss would leave shards without a majority.
type ZoneRisk struct {
	Zone   string  `json:"zone"`
	Shards []Shard `json:"shards"` // sorted
}

// AtRisk returns the zones whose loss would leave shards without a majority, sorted by name.
func (m *Map) AtRisk(zones Zones) []ZoneRisk {
	var names []string
	for i := range m.Nodes {
		if zone := zones[m.Nodes[i].ID]; zone != "" {
			names = append(names, zone)
		}
	}
	slices.Sort(names)
	var risks []ZoneRisk
	for _, zone := range slices.Compact(names) {
		risk := ZoneRisk{Zone: zone}
		for s := range Shard(len(m.Groups) + 1) {
			replicas, lost := m.Group(s).Replicas, 0
			for _, id := range replicas {
				if zones[id] == zone {
					lost++
				}
			}
			if 2*(len(replicas)-lost) <= len(replicas) {
				risk.Shards = append(risk.Shards, s)
			}
		}
		if len(risk.Shards) > 0 {
			risks = append(risks, risk)
		}
	}
	return risks
}

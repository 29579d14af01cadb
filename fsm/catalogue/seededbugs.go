package catalogue

import (
	"slices"

	"github.com/manykv/manykv/sharding"
)

// withoutReservation returns a map in which no shard splits. It is for seededbug.SplitCancelled.
func withoutReservation(m *sharding.Map) *sharding.Map {
	next := *m
	next.Groups = slices.Clone(m.Groups)
	if g := next.Splitting(); g != nil {
		g.Child, g.ChildFirst = sharding.Meta, 0
	}
	return &next
}

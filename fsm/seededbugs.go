package fsm

import (
	"bytes"
	"slices"

	"github.com/manykv/manykv/sharding"
)

// isSession reports whether a key, without its shard, is that of a session. It is for
// seededbug.SnapshotNoSessions.
func isSession(key []byte) bool {
	return bytes.HasPrefix(key, rowKey(sharding.Meta, tagSession, "")[shardBytes:])
}

// withoutReservation returns a map in which no shard splits. It is for seededbug.SplitCancelled.
func withoutReservation(m *sharding.Map) *sharding.Map {
	next := *m
	next.Groups = slices.Clone(m.Groups)
	if g := next.Splitting(); g != nil {
		g.Child, g.ChildFirst = sharding.Meta, 0
	}
	return &next
}

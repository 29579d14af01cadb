package fsm

import (
	"bytes"

	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/sharding"
)

// isSession reports whether a key, without its shard, is that of a session. It is for
// seededbug.SnapshotNoSessions.
func isSession(key []byte) bool {
	return bytes.HasPrefix(key, pebblerow.Key(sharding.Meta, tagSession, "")[shardBytes:])
}

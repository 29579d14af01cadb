package requests

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/coalesce"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// With five replicas, a follower's term is not enough, and the leader confirms the read itself.
//
// A follower has one request for the read indexes of a set of shards in progress. Reads of the same shards
// that arrive meanwhile share the next one. They never use the answer to the request in progress: a write
// may have been acknowledged after the leader took that index, and before they began. Reads of other
// shards don't share it, because a shard without a majority delays the whole answer.

// maxIndexWait is the longest that a read waits for the request in progress, whose leader may be far away.
const maxIndexWait = 5 * time.Millisecond

// indexKey is what reads must have in common to share a request.
type indexKey struct {
	leader sharding.NodeID
	level  kv.Level
	shards string // four bytes each, in order
}

// indexRequests groups the requests for read indexes.
type indexRequests = coalesce.Group[indexKey, []sharding.Shard, []peer.ReadIndex]

// askLeaders gets the read indexes of shards that other nodes lead.
func (s *Server) askLeaders(ctx context.Context, following []*readPart, level kv.Level) {
	byLeader := make(map[sharding.NodeID][]*readPart)
	for _, rd := range following {
		leader := rd.r.Leader()
		byLeader[leader] = append(byLeader[leader], rd)
	}
	leaders := slices.Collect(maps.Keys(byLeader))
	wait.EachLimited(len(leaders), len(leaders), func(i int) {
		s.askLeader(ctx, leaders[i], byLeader[leaders[i]], level)
	})
}

func (s *Server) askLeader(ctx context.Context, leader sharding.NodeID, reads []*readPart, level kv.Level) {
	slices.SortFunc(reads, func(a, b *readPart) int { return cmp.Compare(a.part.Shard, b.part.Shard) })
	shards, set := make([]sharding.Shard, len(reads)), make([]byte, 0, 64)
	for i, rd := range reads {
		shards[i], set = rd.part.Shard, binary.BigEndian.AppendUint32(set, uint32(rd.part.Shard))
	}
	indexes, err := s.indexes.Do(ctx, indexKey{leader, level, string(set)}, shards, 0)
	for i, rd := range reads {
		switch {
		case err != nil:
			rd.refuse(refusal(kv.CodeUnavailable, fmt.Errorf("leader %s of shard %d: %w", leader, rd.part.Shard, err)))
		case indexes[i].Code != kv.CodeOK:
			rd.refuse(wire.PartAnswer{Status: wire.StatusNotLeader, Leader: indexes[i].Leader})
		default:
			rd.index = indexes[i].Index
		}
	}
}

// requestIndexes sends one request for several reads of the same shards.
func (s *Server) requestIndexes(ctx context.Context, key indexKey, reads [][]sharding.Shard, _ bool) ([][]peer.ReadIndex, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	indexes, err := s.cfg.Peers.ReadIndexes(ctx, key.leader, reads[0], key.level)
	return slices.Repeat([][]peer.ReadIndex{indexes}, len(reads)), err
}

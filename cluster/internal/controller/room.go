package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/sharding"
)

// noRoomRetry is how long a node that had no room for a replica is not asked again.
const noRoomRetry = 10 * time.Second

// noRoom records that a node had no room for a replica.
type noRoom struct {
	why error
	at  time.Time
}

// nextMoves returns the moves that can begin, and why others must wait. Nodes without room count as away, so
// that other nodes get their replicas if possible.
func (p *placer) nextMoves(ctx context.Context, m *sharding.Map) (moves []sharding.Move, waits error) {
	maps.DeleteFunc(p.noRoom, func(_ sharding.NodeID, c noRoom) bool { return time.Since(c.at) > noRoomRetry })
	for known := -1; known < len(p.noRoom); {
		known, moves = len(p.noRoom), nil
		away := slices.AppendSeq(slices.Clone(p.abandonedNodes()), maps.Keys(p.noRoom))
		for _, mv := range m.NextMoves(p.zones, away) {
			if err := p.checkReceiver(ctx, mv); err != nil {
				waits = err
			} else {
				moves = append(moves, mv)
			}
		}
	}
	if waits == nil && len(p.noRoom) > 0 { // the plan must be made again when the node may have room
		waits = p.noRoom[slices.Min(slices.Collect(maps.Keys(p.noRoom)))].why
	}
	return moves, waits
}

// checkReceiver returns why the node that gets a replica cannot take it now, or nil.
func (p *placer) checkReceiver(ctx context.Context, mv sharding.Move) error {
	if mv.Adding == "" {
		return nil
	}
	if !p.c.alive(mv.Adding) {
		return fmt.Errorf("waiting for node %s to be reachable: %s", mv.Adding, mv)
	}
	if _, known := p.noRoom[mv.Adding]; !known && !p.c.hasRoom(ctx, mv) {
		p.noRoom[mv.Adding] = noRoom{fmt.Errorf("node %s has too little disk space for a replica of shard %d", mv.Adding, mv.Shard), time.Now()}
	}
	return p.noRoom[mv.Adding].why
}

// hasRoom reports whether the receiver of a move has disk space for the shard. A node that does not say is
// assumed to have it; the move is cancelled if its disk becomes exhausted.
func (c *Controller) hasRoom(ctx context.Context, mv sharding.Move) bool {
	if mv.Shard == sharding.Meta {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, peer.ConfirmTimeout)
	defer cancel()
	receiver, err := c.status(ctx, mv.Adding)
	if err != nil || receiver.Disk.Size == 0 {
		return true
	}
	var need int64
	leader, _ := c.status(ctx, c.cfg.Peers.Leader(mv.Shard)) // without an answer, only a full node is refused
	for i := range leader.Shards {
		if leader.Shards[i].Shard == mv.Shard {
			need = int64(leader.Shards[i].Bytes)
		}
	}
	return receiver.Disk.Room > need
}

// whyCancel returns why the move of a replica to a node cannot finish, or "".
func (p *placer) whyCancel(receiver sharding.NodeID) string {
	switch {
	case slices.Contains(p.abandonedNodes(), receiver):
		return fmt.Sprintf("node %s is unreachable", receiver)
	case p.c.cfg.Exhausted(receiver):
		return fmt.Sprintf("the disk of node %s is full", receiver)
	}
	return ""
}

package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/health"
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
func (p *placer) nextMoves(ctx context.Context, m *sharding.Map, stuck []sharding.Shard) (moves []sharding.Move, waits error) {
	maps.DeleteFunc(p.noRoom, func(_ sharding.NodeID, c noRoom) bool { return time.Since(c.at) > noRoomRetry })
	for known := -1; known < len(p.noRoom); {
		known, moves = len(p.noRoom), nil
		away := slices.AppendSeq(slices.Clone(p.abandonedNodes()), maps.Keys(p.noRoom))
		for _, mv := range m.NextRepairs(p.zones, away, p.lost, stuck...) {
			if err := p.checkReceiver(ctx, m, mv); err != nil {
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
func (p *placer) checkReceiver(ctx context.Context, m *sharding.Map, mv sharding.Move) error {
	if mv.Adding == "" {
		return nil
	}
	if !p.c.reachable(mv.Adding) || p.c.observed.Load().Nodes[mv.Adding].IsDown() {
		return fmt.Errorf("waiting for node %s to be reachable: %s", mv.Adding, mv)
	}
	if _, known := p.noRoom[mv.Adding]; !known && mv.Shard != sharding.Meta {
		switch fits, err := p.hasRoom(ctx, m, mv); {
		case err != nil:
			return err
		case !fits:
			why := fmt.Errorf("node %s has too little disk space for a replica of shard %d", mv.Adding, mv.Shard)
			p.noRoom[mv.Adding] = noRoom{why, time.Now()}
		}
	}
	return p.noRoom[mv.Adding].why
}

// hasRoom reports whether the receiver of a move has disk space for the shard. If sizes are unknown,
// the move may begin, and is cancelled if the disk becomes exhausted. Rebuilding a lost replica is
// stricter, because no operator has asked for it: it waits for the sizes, and leaves room to spare.
func (p *placer) hasRoom(ctx context.Context, m *sharding.Map, mv sharding.Move) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.ElectionTimeout)
	defer cancel()
	receiver, err := p.c.status(ctx, mv.Adding)
	disk := receiver.Disk
	if err == nil && disk.Size == 0 { // the node cannot measure its disk
		return true, nil
	}
	need, known := p.c.shardBytes(ctx, m.Group(mv.Shard))
	switch {
	case !slices.Contains(p.lost, mv.Removing):
		return err != nil || disk.Room > need, nil
	case err != nil || !known:
		return false, fmt.Errorf("it is unknown whether node %s has room for shard %d", mv.Adding, mv.Shard)
	}
	return health.HasRoomToRebuild(disk.Size, disk.Room, int64(receiver.StoreBytes), need), nil
}

// shardBytes returns a shard's size on its leader, or else on another of its nodes.
func (c *Controller) shardBytes(ctx context.Context, g *sharding.Group) (bytes int64, known bool) {
	for _, id := range append([]sharding.NodeID{c.cfg.Peers.Leader(g.Shard)}, g.Replicas...) {
		if !c.reachable(id) {
			continue
		}
		node, _ := c.status(ctx, id) // without an answer, it lists no shards
		for i := range node.Shards {
			if node.Shards[i].Shard == g.Shard {
				return int64(node.Shards[i].Bytes), true
			}
		}
	}
	return 0, false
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

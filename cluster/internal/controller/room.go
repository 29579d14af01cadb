package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// unfitRetry is how long a node whose disk could not take a replica is not asked again.
const unfitRetry = 10 * time.Second

// unfitDisk records that a node's disk could not take a replica.
type unfitDisk struct {
	why error
	at  time.Time
}

// nextMoves returns the moves that can begin, and why others must wait. Nodes with unfit disks count as away, so
// that other nodes get their replicas if possible.
func (p *placer) nextMoves(ctx context.Context, m *sharding.Map) (moves []sharding.Move, waits error) {
	maps.DeleteFunc(p.unfit, func(_ sharding.NodeID, d unfitDisk) bool { return time.Since(d.at) > unfitRetry })
	for known := -1; known < len(p.unfit); {
		known, moves = len(p.unfit), nil
		now := p.situation
		now.Away = slices.AppendSeq(slices.Clone(now.Away), maps.Keys(p.unfit))
		for _, mv := range m.Plan(now) {
			if err := p.checkReceiver(ctx, m, mv); err != nil {
				waits = err
			} else {
				moves = append(moves, mv)
			}
		}
	}
	if waits == nil && len(p.unfit) > 0 { // the plan must be made again when the disk may be fit
		waits = p.unfit[slices.Min(slices.Collect(maps.Keys(p.unfit)))].why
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
	if disk, known := p.unfit[mv.Adding]; known {
		return disk.why
	}
	ctx, cancel := context.WithTimeout(ctx, peer.ElectionTimeout)
	defer cancel()
	receiver, err := p.c.status(ctx, mv.Adding)
	switch {
	case err != nil:
		return fmt.Errorf("waiting for node %s to answer: %s", mv.Adding, mv)
	case receiver.DiskFailing != "":
		return p.passOver(mv.Adding, fmt.Errorf("the disk of node %s keeps failing", mv.Adding))
	case receiver.JustRestarted:
		return fmt.Errorf("waiting for node %s to stay up: %s", mv.Adding, mv)
	}
	if fits, err := p.hasRoom(ctx, m, mv, &receiver); fits || err != nil {
		return err
	}
	return p.passOver(mv.Adding, fmt.Errorf("node %s has too little disk space for a replica of shard %d", mv.Adding, mv.Shard))
}

// passOver records why a node's disk is unfit, and returns that reason.
func (p *placer) passOver(id sharding.NodeID, why error) error {
	p.unfit[id] = unfitDisk{why, time.Now()}
	return why
}

// hasRoom reports whether the receiver of a move has disk space for the shard. If sizes are unknown,
// the move may begin, and is cancelled if the disk becomes exhausted. Rebuilding a lost replica is
// stricter, because no operator has asked for it: it waits for the sizes, and leaves room to spare.
func (p *placer) hasRoom(ctx context.Context, m *sharding.Map, mv sharding.Move, receiver *coordinator.NodeStatus) (bool, error) {
	disk := receiver.Disk
	if mv.Shard == sharding.Meta || disk.Size == 0 { // the shard is tiny, or the node cannot measure its disk
		return true, nil
	}
	need, known := p.c.shardBytes(ctx, m.Group(mv.Shard))
	switch {
	case !slices.Contains(p.situation.Lost, mv.Removing):
		return disk.Room > need, nil
	case !known:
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
		node, _ := c.status(ctx, id)                                 // without an answer, it lists no shards
		if r := replicaOn(&node, g.Shard); r != nil && !r.Voteless { // a newcomer lacks data
			return int64(r.Bytes), true
		}
	}
	return 0, false
}

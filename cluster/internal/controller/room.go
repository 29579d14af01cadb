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
	why  error
	at   time.Time
	move sharding.Move // the one that it could not take
}

// nextMoves returns the moves that can begin, and why others must wait. Nodes with unfit disks count as away, so
// that other nodes get their replicas if possible.
func (p *placer) nextMoves(ctx context.Context, m *sharding.Map, situation sharding.Situation) (moves []sharding.Move, waits error) {
	p.recheckDisks(ctx, m)
	for known := -1; known < len(p.unfit); {
		known, moves = len(p.unfit), nil
		now := situation
		now.BeforeHeal = p.c.cfg.Catalogue.BeforeHeal()
		now.Away = slices.AppendSeq(slices.Clone(now.Away), maps.Keys(p.unfit))
		now.Drained = slices.AppendSeq(slices.Clone(now.Drained), maps.Keys(p.stillUnfit))
		for _, mv := range m.Plan(now) {
			if err := p.checkReceiver(ctx, m, mv); err != nil {
				waits = err
			} else {
				moves = append(moves, mv)
			}
		}
	}
	for _, disks := range []map[sharding.NodeID]unfitDisk{p.unfit, p.stillUnfit} {
		if waits == nil && len(disks) > 0 { // the plan must be made again when the disk may be fit
			waits = disks[slices.Min(slices.Collect(maps.Keys(disks)))].why
		}
	}
	return moves, waits
}

// recheckDisks lets nodes with unfit disks be asked again after unfitRetry. With copysets, such a node gets only
// urgent replicas until the one that it refused would fit. Otherwise a shard would begin to move to its set and
// return, again and again.
func (p *placer) recheckDisks(ctx context.Context, m *sharding.Map) {
	due := make(map[sharding.NodeID]unfitDisk)
	for _, disks := range []map[sharding.NodeID]unfitDisk{p.stillUnfit, p.unfit} {
		for id, d := range disks {
			if time.Since(d.at) > unfitRetry {
				due[id] = d
				delete(disks, id)
			}
		}
	}
	for id, d := range due {
		if _, member := m.Node(id); !member || !m.UsesCopysets() {
			continue
		}
		if why := p.checkReceiver(ctx, m, d.move); why != nil {
			p.stillUnfit[id] = unfitDisk{why, time.Now(), d.move}
			delete(p.unfit, id)
		}
	}
}

// checkReceiver returns why the node that gets a replica cannot take it now, or nil.
func (p *placer) checkReceiver(ctx context.Context, m *sharding.Map, mv sharding.Move) error {
	if mv.Adding == "" {
		return nil
	}
	if !p.c.reachable(mv.Adding) || p.c.countsAsDown(mv.Adding) {
		return fmt.Errorf("waiting for node %s to be reachable: %s", mv.Adding, mv)
	}
	if disk, known := p.unfit[mv.Adding]; known {
		return disk.why
	}
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	receiver, err := p.c.status(ctx, mv.Adding)
	switch {
	case err != nil:
		return fmt.Errorf("waiting for node %s to answer: %s", mv.Adding, mv)
	case receiver.DiskFailing != "":
		return p.passOver(mv, fmt.Errorf("the disk of node %s keeps failing", mv.Adding))
	case receiver.JustRestarted:
		return fmt.Errorf("waiting for node %s to stay up: %s", mv.Adding, mv)
	}
	if fits, err := p.hasRoom(ctx, m, mv, &receiver); fits || err != nil {
		return err
	}
	return p.passOver(mv, fmt.Errorf("node %s has too little disk space for a replica of shard %d", mv.Adding, mv.Shard))
}

// passOver records why the disk of a move's receiver is unfit, and returns that reason.
func (p *placer) passOver(mv sharding.Move, why error) error {
	p.unfit[mv.Adding] = unfitDisk{why, time.Now(), mv}
	return why
}

// hasRoom reports whether the receiver of a move has disk space for the shard, and room to spare. The replica of a
// leaving node only has to fit, because an operator has asked for that move. It may also begin if its size is
// unknown, and is cancelled if the disk becomes exhausted.
func (p *placer) hasRoom(ctx context.Context, m *sharding.Map, mv sharding.Move, receiver *coordinator.NodeStatus) (bool, error) {
	disk := receiver.Disk
	if mv.Shard == sharding.Meta || disk.Size == 0 { // the shard is tiny, or the node cannot measure its disk
		return true, nil
	}
	need, known := p.c.shardBytes(ctx, m.Group(mv.Shard))
	switch giver, _ := m.Node(mv.Removing); {
	case giver.Leaving:
		return disk.Room > need, nil
	case !known:
		return false, fmt.Errorf("it is unknown whether node %s has room for shard %d", mv.Adding, mv.Shard)
	}
	return health.HasRoomForMove(disk.Size, disk.Room, int64(receiver.StoreBytes), need), nil
}

// shardBytes returns a shard's size on its leader, or else on another of its nodes.
func (c *Controller) shardBytes(ctx context.Context, g *sharding.Group) (bytes int64, known bool) {
	for _, id := range append([]sharding.NodeID{c.cfg.Peers.Leader(g.Shard)}, g.Replicas...) {
		if !c.reachable(id) {
			continue
		}
		node, _ := c.status(ctx, id)                                 // without an answer, it lists no shards
		if r := replicaOn(&node, g.Shard); r != nil && !r.Voteless { // a joining replica lacks data
			return int64(r.Bytes), true
		}
	}
	return 0, false
}

package cluster

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// This file starts a node whose disk has hardly any free space and no reserve.

const (
	// crampedShare is the fraction of the margin below which even the smallest compactions may not fit.
	crampedShare = 4
	// compactionRound is how long a start compacts before it checks whether that helps. A step that fits takes
	// a few seconds at most.
	compactionRound = 20 * time.Second
	// othersWait is how long a start waits for a majority that can replace one of its replicas.
	othersWait = time.Minute
	// othersWaitStep is how much longer each of staggeredPlaces nodes waits than the one before it in the map. Nodes
	// without room would otherwise wait for each other. One opens its shards first, and so lets the next start over.
	othersWaitStep  = 10 * time.Second
	staggeredPlaces = 7
	// majorityWithoutOne is the smallest cluster that has a majority without one of its nodes.
	majorityWithoutOne = 3
)

// makeRoomToStart frees space before the replicas apply their logs again. The journal makes room for compactions.
// If they still do not fit, a replica starts over. If that is impossible too, the node starts anyway, and stops at
// the first write that fails.
func (n *Node) makeRoomToStart() error {
	if !n.startsCramped {
		return nil
	}
	defer n.background(n.reclaim)
	n.cfg.Logger.Warn("the disk is full: the node truncates its journal and compacts its store before it opens its shards")
	n.audit.Record(event.Event{Kind: event.DiskFull})
	if err := n.replicas.TrimJournal(); err != nil {
		return err
	}
	free, err := n.compactWhileItHelps(n.margin/2 + n.logs.Stats().Live)
	if err != nil || free >= n.margin/crampedShare {
		return err
	}
	return n.dropForRoom()
}

// compactWhileItHelps compacts the store until so many bytes are free, or a round frees nothing. It returns the
// free space.
func (n *Node) compactWhileItHelps(wanted int64) (free int64, err error) {
	for before := int64(-1); err == nil && free > before && free < wanted; {
		before = max(free, n.freeDisk())
		free, err = n.compactRound(wanted)
	}
	return free, err
}

func (n *Node) compactRound(wanted int64) (free int64, err error) {
	ctx, cancel := context.WithTimeout(n.ctx, compactionRound)
	defer cancel()
	return n.store.CompactUntilFree(ctx, wanted)
}

func (n *Node) dropForRoom() error {
	m := n.peers.Map()
	if m == nil || len(m.Nodes) < majorityWithoutOne {
		return nil
	}
	place := slices.IndexFunc(m.Nodes, func(node sharding.Node) bool { return node.ID == n.self.Name })
	ctx, cancel := context.WithTimeout(n.ctx, othersWait+time.Duration(max(place, 0)%staggeredPlaces)*othersWaitStep)
	defer cancel()
	for range wait.Every(ctx, time.Second) {
		shard, err := n.replicas.DropOneForRoom(ctx)
		if err != nil {
			return err
		}
		if shard != sharding.Meta {
			n.cfg.Logger.Warn("a replica had no room to apply its log, and starts over", "shard", shard)
			_, err := n.compactRound(math.MaxInt64) // before the shard returns and takes the space again
			return err
		}
	}
	return nil
}

package coordinator

import (
	"slices"

	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// grouping groups parts by the node that should serve them.
type grouping struct {
	byNode    map[sharding.NodeID]*exchange
	exchanges []*exchange
}

func (g *grouping) add(node sharding.NodeID, p *part) {
	x := g.byNode[node]
	if x == nil {
		if g.byNode == nil {
			g.byNode = make(map[sharding.NodeID]*exchange)
		}
		x = &exchange{node: node}
		g.byNode[node] = x
		g.exchanges = append(g.exchanges, x)
	}
	x.parts = append(x.parts, p)
}

// split groups the remaining positions by shard, and the shards by node.
func (b *batch) split(t *table) []*exchange {
	var exchanges []*exchange
	if b.call != nil {
		exchanges = b.splitWrite(t)
	} else {
		exchanges = b.splitRead(t)
	}
	for _, x := range exchanges {
		x.epoch, x.splits = t.byEpoch.Epoch, t.byEpoch.Lanes > 0
	}
	return exchanges
}

func (b *batch) splitRead(t *table) []*exchange {
	m := t.byEpoch
	byShard := make([]*part, len(m.Groups)+1)
	var group grouping
	for _, i := range b.pending {
		s := b.shard(m, i)
		p := byShard[s]
		if p == nil {
			p = &part{shard: s, slots: m.Group(s).Range, positions: make([]int, 0, 2*len(b.pending)/len(m.Groups)+1)}
			byShard[s] = p
			group.add(b.target(t, s), p)
		}
		p.positions = append(p.positions, i)
	}
	return group.exchanges
}

// shard returns the shard that serves a position of a read.
func (b *batch) shard(m *sharding.Map, i int) sharding.Shard {
	if b.op == wire.OpList {
		return m.GroupOf(sharding.SlotOf(b.list.cursor)).Shard
	}
	return m.ShardOfKey(b.bucket, b.keys[i])
}

// splitWrite groups the rest of a write by the nodes that lead its shards. Commands are numbered
// within their lane: with other lanes they would be new, and could be applied a second time. So a
// write is cut again only while no shard can have received any part of it.
func (b *batch) splitWrite(t *table) []*exchange {
	w := b.call
	if w.Layout != t.layout && !w.pinned && w.neverSent() {
		w.Layout, w.lanes = t.layout, nil
	}
	if w.Layout != t.layout {
		b.fail(fmt.Errorf("%w: the shards' ranges have changed since the write began", kv.ErrUnavailable))
		return nil
	}
	if w.lanes == nil {
		w.cut(t.byEpoch, b.c.cfg.Limits)
		w.parts, w.shards = nil, 0
	}
	if w.shards != t.shards {
		if err := w.assign(t.byEpoch); err != nil { // cannot happen: these are its own commands
			b.fail(err)
			return nil
		}
		w.shards = t.shards
	}
	var group grouping
	sent := 0
	for _, p := range w.parts {
		if p.sent = b.toSend(p); len(p.sent) > 0 {
			group.add(b.target(t, p.shard), p)
			sent++
		}
	}
	b.wide = 4*sent >= 3*len(t.byEpoch.Groups) && w.neverSent()
	return group.exchanges
}

// toSend returns the commands of a part for the next round.
func (b *batch) toSend(p *part) []*command {
	if slices.Contains(b.full, p.shard) {
		return nil
	}
	return p.toSend(b.refused != nil)
}

package watch

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A client that does not know about split shards has one position in each lane, although each shard of the lane
// has its own. So the node that serves its watch saves the shards' positions under a number, which is
// the client's position. A node that gets another one's number asks that node. If the number is not
// known any more, the client learns that events are gone, as after a long pause.

// A saved position's number has, from the highest bit on: 1 · 0 · a hash of the node's name · a counter.
// So it is neither the index of a log entry nor FromNow.
const (
	savedPosition = 0b10 << 62
	counterBits   = 40
	nameBits      = 62 - counterBits
	// maxSaved is how many positions a node saves: some MB, and some minutes of hundreds of watches.
	maxSaved = 1 << 16
)

func isSaved(after uint64) bool { return after>>62 == savedPosition>>62 }

func hasSaved(parts []wire.WatchPart) bool {
	return slices.ContainsFunc(parts, func(p wire.WatchPart) bool { return isSaved(p.After) })
}

// savedBy returns the highest bits of the numbers that a node assigns.
func savedBy(node sharding.NodeID) uint64 {
	return savedPosition | sharding.HashString(0, string(node))>>(64-nameBits)<<counterBits
}

// savedPositions holds the newest positions that a node has saved.
type savedPositions struct {
	mu    sync.Mutex // guards the fields below
	last  uint64     // counter; begins at random, so that numbers from before a restart are unknown
	parts map[uint64][]wire.WatchPart
}

func (s *savedPositions) save(parts []wire.WatchPart) (counter uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.parts == nil {
		s.last, s.parts = rand.Uint64(), make(map[uint64][]wire.WatchPart)
	}
	s.last++
	const counters = 1<<counterBits - 1
	s.parts[s.last&counters] = parts
	delete(s.parts, (s.last-maxSaved)&counters)
	return s.last & counters
}

// find returns the positions that a number stands for, or nil.
func (s *savedPositions) find(number uint64) []wire.WatchPart {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.parts[number&(1<<counterBits-1)]
}

// findSaved returns the positions that a number stands for, or nil if they are not known any more.
func (c *Service) findSaved(ctx context.Context, m *sharding.Map, p wire.WatchPart) []wire.WatchPart {
	by := p.After >> counterBits << counterBits
	if by == savedBy(c.router.Self) {
		return c.saved.find(p.After)
	}
	i := slices.IndexFunc(m.Nodes, func(n sharding.Node) bool { return savedBy(n.ID) == by })
	if i < 0 {
		return nil
	}
	answers, err := c.askNode(ctx, m.Nodes[i].ID, &wire.WatchRequest{Shards: splitShards(m), Parts: []wire.WatchPart{p}})
	if err != nil || len(answers) == 0 || answers[0].Gone || answers[0].Status != wire.StatusServed {
		return nil
	}
	parts := make([]wire.WatchPart, len(answers))
	for i := range answers {
		parts[i] = wire.WatchPart{Shard: answers[i].Shard, After: answers[i].Next}
	}
	return parts
}

// serveSaved answers a request that has saved positions with the positions of the shards.
func (c *Service) serveSaved(ctx context.Context, m *sharding.Map, q *wire.WatchRequest) (answers []wire.WatchedPart) {
	for _, p := range q.Parts {
		if !isSaved(p.After) {
			continue
		}
		parts := c.findSaved(ctx, m, p)
		for _, of := range parts {
			if hasBegun(m, of) {
				answers = append(answers, wire.WatchedPart{Shard: of.Shard, Next: of.After})
			}
		}
		if parts == nil {
			answers = append(answers, wire.WatchedPart{Shard: p.Shard, Gone: true})
		}
	}
	return answers
}

// laneWatch is the part of a watch for one lane.
type laneWatch struct {
	lane  sharding.Shard
	parts []wire.WatchPart // positions of its shards
}

// relayWatch serves a watch whose parts are for lanes. Parts without an answer are requested again.
func (c *Service) relayWatch(ctx context.Context, m *sharding.Map, q *wire.WatchRequest) (answers []wire.WatchedPart, err error) {
	own := *q
	own.Parts = nil
	var lanes, begins []laneWatch
	for _, p := range q.Parts {
		if p.Shard == sharding.Meta || int(p.Shard) > m.LaneCount() {
			return nil, fmt.Errorf("%w: a watch of lane %d, there are %d", kv.ErrInvalid, p.Shard, m.LaneCount())
		}
		l := laneWatch{lane: p.Shard}
		if l.parts, err = c.lanePositions(ctx, m, p); err != nil {
			return nil, err
		}
		switch {
		case l.parts == nil:
			answers = append(answers, wire.WatchedPart{Shard: p.Shard, Gone: true})
		case p.After == wire.FromNow:
			begins = append(begins, l)
		default:
			lanes = append(lanes, l)
			own.Parts = append(own.Parts, begun(m, l.parts)...)
		}
	}
	if len(answers) > 0 {
		return answers, nil
	}
	if len(begins) > 0 {
		return c.beginLanes(ctx, begins)
	}
	served, err := c.forwardWatch(ctx, &own)
	if err != nil {
		return nil, err
	}
	for _, l := range lanes {
		if a, ok := l.merge(served); ok {
			if !a.Gone {
				a.Next = savedBy(c.router.Self) | c.saved.save(l.parts)
			}
			answers = append(answers, a)
		}
	}
	return answers, nil
}

// lanePositions returns the positions in the shards of a lane, or nil if they are not known any more.
func (c *Service) lanePositions(ctx context.Context, m *sharding.Map, p wire.WatchPart) (parts []wire.WatchPart, err error) {
	saved := []wire.WatchPart{p} // an index in the log of the lane's first shard
	if isSaved(p.After) {
		saved = c.findSaved(ctx, m, p)
		if saved == nil {
			return nil, nil
		}
	}
	if slices.ContainsFunc(saved, func(p wire.WatchPart) bool { return m.Group(p.Shard) == nil }) {
		return nil, c.lacksShards()
	}
	for _, g := range m.ShardsIn(m.Lane(int(p.Shard) - 1)) {
		at := wire.WatchPart{Shard: g.Shard}
		if p.After == wire.FromNow {
			at.After = p.After
		} else if known := partOf(saved, g.Shard); known != nil {
			at = *known
		}
		parts = append(parts, at)
	}
	return parts, nil
}

// beginLanes answers with the current positions in lanes.
func (c *Service) beginLanes(ctx context.Context, lanes []laneWatch) (answers []wire.WatchedPart, err error) {
	var parts []wire.WatchPart
	for _, l := range lanes {
		parts = append(parts, l.parts...)
	}
	asks := newRequests(ctx, c, &wire.WatchRequest{Parts: slices.Clone(parts)})
	defer asks.stop()
	if err := asks.positions(ctx, parts, false); err != nil {
		return nil, err
	}
	for _, l := range lanes {
		copy(l.parts, parts)
		parts = parts[len(l.parts):]
		a := wire.WatchedPart{Shard: l.lane}
		if i := slices.IndexFunc(l.parts, func(p wire.WatchPart) bool { return p.After == wire.FromNow }); i >= 0 {
			a.Verdict = route.RefusedBecause(fmt.Errorf("%w: shard %d does not answer", kv.ErrUnavailable, l.parts[i].Shard))
		} else {
			a.Next = savedBy(c.router.Self) | c.saved.save(l.parts)
		}
		answers = append(answers, a)
	}
	return answers, nil
}

// merge merges the answers of the lane's shards, and moves the positions. It returns false if there are
// none.
func (l *laneWatch) merge(served []wire.WatchedPart) (a wire.WatchedPart, ok bool) {
	a.Shard = l.lane
	for i := range l.parts {
		p := &l.parts[i]
		n := slices.IndexFunc(served, func(s wire.WatchedPart) bool { return s.Shard == p.Shard })
		if n < 0 {
			continue
		}
		ok = true
		a.Gone = a.Gone || served[n].Gone
		a.Events = append(a.Events, served[n].Events...)
		*p = served[n].Position()
	}
	return a, ok
}

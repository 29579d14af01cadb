package admission

import (
	"container/heap"
	"slices"
	"time"
)

// Within a class, the buckets share a shard by self-clocked fair queuing. Each proposal gets a tag: the cost that its
// bucket will have been served once it is through. The lowest tag goes first.

// flowID names proposals that keep their order of arrival.
type flowID struct {
	bucket uint64
	bulk   bool
}

// classQueue holds a shard's proposals of one class.
type classQueue struct {
	light, bulk byTag                // the waiting proposals; separate, because only bulk ones may be held back
	newest      map[flowID]*proposal // the last waiting proposal of each flow
	served      int64                // the highest tag that has entered Raft

	queued    int64         // the cost that waits
	inFlight  int64         // the cost that is in Raft
	lastRound time.Duration // how long the last successful round took
}

func (c *classQueue) idle() bool { return c.queued+c.inFlight == 0 }

func (c *classQueue) hasBacklog() bool {
	p := c.first()
	return p != nil && c.queued-p.queued > backlogBytes
}

// first returns the waiting proposal whose turn it is, or nil.
func (c *classQueue) first() *proposal {
	light, bulk := c.light.first(), c.bulk.first()
	if light == nil || bulk != nil && bulk.tag < light.tag {
		return bulk
	}
	return light
}

// last returns the waiting proposal whose turn is last, or nil.
func (c *classQueue) last() (last *proposal) {
	for _, p := range c.newest {
		if last == nil || p.tag > last.tag {
			last = p
		}
	}
	return last
}

func (c *classQueue) add(p *proposal) {
	if c.newest == nil {
		c.newest = make(map[flowID]*proposal)
	}
	p.tag = c.served
	p.older = c.newest[p.flow]
	if p.older != nil {
		p.older.newer = p
		p.tag = max(p.tag, p.older.tag)
	}
	p.tag += max(p.cost(), 1)
	c.newest[p.flow] = p
	heap.Push(c.heapOf(p), p)
}

func (c *classQueue) remove(p *proposal) {
	heap.Remove(c.heapOf(p), p.index)
	if p.older != nil {
		p.older.newer = p.newer
	}
	switch {
	case p.newer != nil:
		p.newer.older = p.older
	case p.older != nil:
		c.newest[p.flow] = p.older
	default:
		delete(c.newest, p.flow)
	}
	p.older, p.newer = nil, nil
}

func (c *classQueue) heapOf(p *proposal) *byTag {
	if p.flow.bulk {
		return &c.bulk
	}
	return &c.light
}

// byTag is a heap whose first proposal has the lowest tag.
type byTag []*proposal

func (h *byTag) first() *proposal {
	if len(*h) == 0 {
		return nil
	}
	return (*h)[0]
}

func (h *byTag) Len() int           { return len(*h) }
func (h *byTag) Less(i, j int) bool { return (*h)[i].tag < (*h)[j].tag }

func (h *byTag) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *byTag) Push(item any) {
	p := item.(*proposal)
	p.index = len(*h)
	*h = append(*h, p)
}

// Pop returns nil, because callers already have the proposal.
func (h *byTag) Pop() any {
	*h = slices.Delete(*h, len(*h)-1, len(*h))
	return nil
}

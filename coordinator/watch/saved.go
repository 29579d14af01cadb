package watch

import (
	"context"
	"fmt"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A node of 1.5.0 may save the positions of a lane's shards under a number, and give a watcher that number as its position.
// It does so during a cluster's first split, until the watcher has the new map. This program saves no positions.

// A saved position has, from the highest bit on: 1 · 0 · a hash of the node's name · a counter.
const (
	savedPosition = 0b10 << 62
	counterBits   = 40
	nameBits      = 62 - counterBits
)

// errLacksShards means that a watch has positions in shards that the map does not have yet.
var errLacksShards = fmt.Errorf("%w: a shard has been split, and the map is older", kv.ErrUnavailable)

func isSaved(after uint64) bool { return after>>62 == savedPosition>>62 }

func hasSaved(parts []wire.WatchPart) bool {
	return slices.ContainsFunc(parts, func(p wire.WatchPart) bool { return isSaved(p.After) })
}

// serveSaved answers a request that has saved positions with the positions of the shards.
func (c *Service) serveSaved(ctx context.Context, m *sharding.Map, q *wire.WatchRequest) (answers []wire.WatchedPart, err error) {
	if m.Lanes == 0 || q.Shards == 0 {
		c.router.RefreshSoon()
		return nil, errLacksShards
	}
	for _, p := range q.Parts {
		if isSaved(p.After) {
			answers = append(answers, c.askSaver(ctx, m, p)...)
		}
	}
	return answers, nil
}

// askSaver asks the node that has saved a position for those of the shards. If it has restarted, the events are gone.
func (c *Service) askSaver(ctx context.Context, m *sharding.Map, p wire.WatchPart) []wire.WatchedPart {
	gone := []wire.WatchedPart{{Shard: p.Shard, Gone: true}}
	i := slices.IndexFunc(m.Nodes, func(n sharding.Node) bool {
		return sharding.HashString(0, string(n.ID))>>(64-nameBits) == p.After&^savedPosition>>counterBits
	})
	if i < 0 || m.Nodes[i].ID == c.router.Self {
		return gone
	}
	answers, err := c.askNode(ctx, m.Nodes[i].ID, &wire.WatchRequest{Shards: splitShards(m), Parts: []wire.WatchPart{p}})
	if err != nil || len(answers) == 0 || answers[0].Status != wire.StatusServed {
		return gone
	}
	return answers
}

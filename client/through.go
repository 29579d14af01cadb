package client

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// moveInterval separates the searches for a node that is neither slow nor drained.
const moveInterval = time.Second

// leaveIfExcluded moves later calls away from the node that has answered at an index of Addrs, if it
// is slow or drained. The search runs in the background, because the other nodes may hang.
func (c *connection) leaveIfExcluded(at uint32, node string) {
	if len(c.cfg.Addrs) == 1 || !c.coord.Health().Excluded(sharding.NodeID(node)) || c.moving.Swap(true) {
		return
	}
	go func() {
		for _, i := range rand.Perm(len(c.cfg.Addrs)) { // so that the node's clients spread out
			if uint32(i) != at && c.isHealthy(c.cfg.Addrs[i]) {
				c.lastAnswered.CompareAndSwap(at, uint32(i))
				break
			}
		}
		time.AfterFunc(moveInterval, func() { c.moving.Store(false) })
	}()
}

// isHealthy reports whether a healthy node answers at an address. Only its answer tells which node
// that is: the address may be a proxy's.
func (c *connection) isHealthy(addr string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	var node sharding.NodeID
	_, err := route.AskMap(math.MaxUint64, func(request []byte) ([]byte, error) {
		answer, from, err := c.trans.CallAddr(ctx, addr, wire.MethodMap, request)
		node = sharding.NodeID(from.Name)
		return answer, err
	})
	_, member := c.coord.Map().Node(node)
	return err == nil && member && c.coord.Health().Condition(node) == health.Healthy
}

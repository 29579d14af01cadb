package oldbackup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// An older continuous backup dates a switch like any other change: up to 750 ms early, while it may date a write up to
// 750 ms late. A moment between the two dates would have the load under its new name, but not its last writes.
//
// Reporting a later time for the switch would not help, because the program relies on its own polls if the nodes have
// lost the recent changes of the catalogue. So the switch itself waits until the two dates cannot overlap.

const (
	// switchDelay is the sum of those two errors. A program that is less certain records a gap.
	switchDelay = 1500 * time.Millisecond
	// followerMemory is how long a continuous backup counts after its last request. It exceeds the two minutes for which
	// the nodes keep changes for one that is restarting.
	followerMemory = 3 * time.Minute
)

// DelaySwitch waits until the writes before the call are old enough for a switch, if an older continuous backup is running.
func (g *Guard) DelaySwitch(ctx context.Context) error {
	delay, cancel := context.WithTimeout(ctx, switchDelay)
	defer cancel()
	if g.isFollowed() || g.isPeerFollowed(delay) {
		<-delay.Done()
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: the switch has not begun; it waits %v while a continuous backup by 1.3.0 or older is running", kv.ErrBusy, switchDelay)
	}
	return nil
}

func (g *Guard) isFollowed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.followed) < followerMemory
}

// isPeerFollowed asks the other nodes, because the backup may send all requests through one, or this one may have just started.
func (g *Guard) isPeerFollowed(ctx context.Context) bool {
	nodes := g.cfg.Peers.Known()
	followed := make([]bool, len(nodes))
	wait.Each(slices.All(nodes), func(i int, node sharding.NodeID) {
		if g.cfg.Alive(node) {
			answer, err := g.cfg.Peers.Call(ctx, node, peer.MethodOldFollower, nil)
			followed[i] = err == nil && kv.NewDecoder(answer).Bool()
		}
	})
	return slices.Contains(followed, true)
}

// ServeFollowed serves peer.MethodOldFollower.
func (g *Guard) ServeFollowed() []byte { return kv.AppendBool(nil, g.isFollowed()) }

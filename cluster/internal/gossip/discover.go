package gossip

import (
	"context"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/internal/wait"
)

// longestDiscovery is the longest pause between two calls of Config.Discover.
const longestDiscovery = time.Minute

// discover calls Config.Discover as long as this node knows no other: every second at first, then
// less and less often, since the only node of a cluster is always alone.
func (a *Agent) discover(list *memberlist.Memberlist) {
	var alone, asked time.Time
	said := ""
	for range wait.Every(a.ctx, searchTick) {
		now := time.Now()
		if list.NumMembers() > 1 {
			alone = time.Time{}
			continue
		}
		if alone.IsZero() {
			alone = now
		}
		const share = 10 // the pause is a tenth of the time that the node has been alone
		if now.Sub(asked) < min(now.Sub(alone)/share, longestDiscovery) {
			continue
		}
		asked = now
		ctx, cancel := context.WithTimeout(a.net.dialing, rejoinEvery)
		addrs, err := a.cfg.Discover(ctx)
		cancel()
		if err != nil && err.Error() != said && a.net.dialing.Err() == nil {
			said = err.Error()
			a.cfg.Logger.Warn("node discovery failed; using only the addresses to join", "error", err)
		}
		for _, addr := range addrs {
			a.join(list, addr)
		}
	}
}

package peer

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// ServeMap returns the map if it is newer than the caller's epoch, else nothing. Callers that don't ask for
// the whole map get a view. See also wire.ConfirmMap.
func (n *Nodes) ServeMap(ctx context.Context, request []byte) ([]byte, error) {
	d := kv.NewDecoder(request)
	epoch := d.U64()
	whole := d.Left() > 0 && d.U8() == wire.WholeMap
	confirm := d.Left() > 0 && d.U8() == wire.ConfirmMap
	if err := d.Finish(); err != nil {
		return nil, err
	}
	var answer []byte
	if confirm {
		answer = kv.AppendBool(answer, n.tryConfirmMap(ctx))
	}
	switch m := n.Map(); {
	case m == nil || m.Epoch <= epoch:
		return answer, nil
	case whole:
		return m.Append(answer), nil
	default:
		return n.viewOf(ctx, m).Append(answer), nil
	}
}

// confirmPause is the pause between two attempts to confirm the map. A transfer of leadership takes about that long.
const confirmPause = 100 * time.Millisecond

// tryConfirmMap repeats ConfirmedMap for at most ElectionTimeout, and reports whether it succeeded. It
// leaves half of the caller's time for the answer, because an unconfirmed map is better than none.
func (n *Nodes) tryConfirmMap(ctx context.Context) bool {
	limit := ElectionTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		if n.Map() != nil { // nodes that have not joined wait too, or their answers could outvote the members'
			if _, err := n.ConfirmedMap(ctx); err == nil {
				return true
			}
		}
		if !wait.For(ctx, confirmPause) {
			return false
		}
	}
}

// settledView is the last result of sharding.Map.SettledView, which takes up to 0.1 s in a large cluster.
type settledView struct {
	mu    sync.Mutex // guards the fields below; held while a view is made
	view  *sharding.Map
	zones sharding.Zones
	away  []sharding.NodeID
}

// viewOf returns the view of a map for clients of 0.3.0 and older.
func (n *Nodes) viewOf(ctx context.Context, m *sharding.Map) *sharding.Map {
	if m.Lanes == 0 || m.Moving() != nil || m.Splitting() != nil {
		return m.View()
	}
	zones, unknown := n.cfg.Zones(ctx)
	away := slices.DeleteFunc(m.Active(), func(id sharding.NodeID) bool {
		_, alive := n.cfg.Hints.Addr(id)
		return alive || id == n.cfg.Self.Name
	})
	last := &n.settled
	last.mu.Lock()
	defer last.mu.Unlock()
	if unknown != nil {
		zones = last.zones
	}
	if last.view == nil || last.view.Epoch != m.Epoch || !maps.Equal(zones, last.zones) || !slices.Equal(away, last.away) {
		last.view = m.SettledView(zones, away)
		last.zones = zones
		last.away = away
	}
	return last.view
}

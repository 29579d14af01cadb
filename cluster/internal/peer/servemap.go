package peer

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// ServeMap returns the map if it is newer than the caller's epoch, else nothing. Callers that don't ask for
// the whole map get a view.
func (n *Nodes) ServeMap(ctx context.Context, request []byte) ([]byte, error) {
	d := kv.NewDecoder(request)
	epoch := d.U64()
	whole := d.Left() > 0 && d.U8() == wire.WholeMap
	if err := d.Finish(); err != nil {
		return nil, err
	}
	switch m := n.Map(); {
	case m == nil || m.Epoch <= epoch:
		return nil, nil
	case whole:
		return m.Append(nil), nil
	default:
		return n.viewOf(ctx, m).Append(nil), nil
	}
}

// settledView is the last result of sharding.Map.SettledView, which takes up to 0.1 s in a large cluster.
type settledView struct {
	mu    sync.Mutex // guards the fields below; held while a view is made
	view  *sharding.Map
	zones sharding.Zones
	away  []sharding.NodeID
}

// viewOf returns the view of a map for released clients.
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

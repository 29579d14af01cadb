package peer

import (
	"context"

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

// viewOf returns the settled view of a map. It keeps the last one, which takes milliseconds to make in a
// large cluster.
func (n *Nodes) viewOf(ctx context.Context, m *sharding.Map) *sharding.Map {
	if m.Lanes == 0 || m.Moving() != nil || m.Splitting() != nil {
		return m.View()
	}
	if view := n.view.Load(); view != nil && view.Epoch == m.Epoch {
		return view
	}
	zones, err := n.cfg.Zones(ctx)
	if err != nil {
		return m.View() // enough for everything but waiting for moves
	}
	view := m.SettledView(zones)
	n.view.Store(view)
	return view
}

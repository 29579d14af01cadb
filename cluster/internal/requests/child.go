package requests

import (
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// ownedByChild reports whether a request has keys that the addressed shard has already given to its child,
// although the map still has them in the parent. Then the coordinator knows the child.
func (s *Server) ownedByChild(m *sharding.Map, q *wire.Request) bool {
	for i := range q.Parts {
		g := m.Group(q.Parts[i].Shard)
		if g == nil || g.Child == sharding.Meta {
			continue
		}
		r := s.cfg.Replicas.Serving(g.Shard)
		if r == nil || r.Data() == nil || !reaches(q, &q.Parts[i], g.ChildFirst) {
			continue
		}
		for _, c := range r.Data().Children() {
			if c.Shard == g.Child {
				s.cfg.Coordinator.UseChild(m, c.Born)
				return true
			}
		}
	}
	return false
}

// reaches reports whether a part has keys in a slot or later ones.
func reaches(q *wire.Request, p *wire.Part, slot uint16) bool {
	if q.Op == wire.OpList {
		return sharding.SlotOf(p.Cursor) >= slot
	}
	return slices.ContainsFunc(p.Keys, func(key string) bool { return sharding.SlotOf(sharding.HashString(q.Bucket, key)) >= slot }) ||
		slices.ContainsFunc(p.Commands, func(c []byte) bool {
			w, err := codec.DecodeWrite(c)
			if err != nil {
				return false // it will be refused
			}
			for key, _, ok := w.Next(); ok; key, _, ok = w.Next() {
				if sharding.SlotOf(sharding.Hash(w.Bucket, key)) >= slot {
					return true
				}
			}
			return false
		})
}

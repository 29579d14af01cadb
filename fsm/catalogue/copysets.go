package catalogue

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// AppendRegroup appends the command that makes the cluster place its shards in copysets (sharding.Map.WithCopysets).
// It can be repeated. It fails with kv.ErrInvalid before format version codec.CopysetsVersion.
//
//	regroup  (nothing)
func AppendRegroup(dst []byte) []byte { return codec.AppendHeader(dst, codec.KindRegroup) }

func (s *State) regroup(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	if s.Map == nil || s.Version < codec.CopysetsVersion {
		return Result{Err: fmt.Errorf("%w: copysets before the cluster has format version %d", kv.ErrInvalid, codec.CopysetsVersion)}, nil
	}
	return s.changeMap(b, body, func(m *sharding.Map, _ *codec.Decoder) (*sharding.Map, error) {
		return m.WithCopysets()
	})
}

// AppendGathered appends the command that ends gathering (sharding.Map.WithGathered). If data shards are moving and
// no node is leaving, the map becomes State.BeforeHeal unless there is one already. The command can be repeated.
// It fails with kv.ErrInvalid before format version codec.GatheredVersion, and in a cluster without copysets.
//
//	gathered  (nothing)
func AppendGathered(dst []byte) []byte { return codec.AppendHeader(dst, codec.KindGathered) }

func (s *State) gathered(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	if s.Map == nil || s.Version < codec.GatheredVersion || !s.Map.UsesCopysets() {
		return Result{Err: fmt.Errorf("%w: ending the gathering of shards needs copysets and format version %d", kv.ErrInvalid, codec.GatheredVersion)}, nil
	}
	result, err := s.changeMap(b, body, func(m *sharding.Map, _ *codec.Decoder) (*sharding.Map, error) {
		if m.Gathered() {
			return m, nil
		}
		return m.WithGathered()
	})
	healing := !restsAt(s.Map, s.Map) && len(s.Map.Active()) == len(s.Map.Nodes)
	if err != nil || result.Err != nil || !healing || s.BeforeHeal != nil {
		return result, err
	}
	s.BeforeHeal = s.Map
	return result, b.Set(metaKey(tagBeforeHeal, ""), s.Map.Append(nil), nil)
}

// zoneChangesSets reports whether gathering must resume because a node reports a zone. An heir in its predecessor's
// zone changes no set.
func (s *State) zoneChangesSets(id sharding.NodeID, zone string) bool {
	inherits := slices.ContainsFunc(s.Map.Nodes, func(n sharding.Node) bool { return n.Heir == id && s.Zones[n.ID] == zone })
	return s.Version >= codec.GatheredVersion && s.Map.Gathered() && s.Zones[id] != zone && !inherits
}

// expireBeforeHeal deletes State.BeforeHeal once all replicas have returned, or gathering has resumed.
func (s *State) expireBeforeHeal(b *pebble.Batch) error {
	if s.BeforeHeal == nil || s.Map.Gathered() && !restsAt(s.Map, s.BeforeHeal) {
		return nil
	}
	s.BeforeHeal = nil
	return b.Delete(metaKey(tagBeforeHeal, ""), nil)
}

// restsAt reports whether no data shard of m moves, and each is on the nodes that have its slots in another map.
func restsAt(m, other *sharding.Map) bool {
	for i := range m.Groups {
		g := &m.Groups[i]
		missing := func(id sharding.NodeID) bool { return !g.Holds(id) }
		if g.Moving() || slices.ContainsFunc(other.GroupOf(g.Range.First).Replicas, missing) {
			return false
		}
	}
	return true
}

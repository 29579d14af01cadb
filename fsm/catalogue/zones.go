package catalogue

import (
	"fmt"
	"maps"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// AppendNodeZone appends the command that records a node's zone; "" means none. It fails with
// kv.ErrInvalid if the node does not exist, if the zone's name is invalid, or if the cluster's
// format version is below 2, and with kv.ErrAccessDenied if storage is not the recorded one.
//
//	node-zone  id string · storage u64 · zone string
func AppendNodeZone(dst []byte, id sharding.NodeID, storage uint64, zone string) []byte {
	return appendNode(dst, codec.KindNodeZone, id, storage, zone)
}

func (s *State) nodeZone(b *pebble.Batch, body *codec.Decoder) (Result, error) {
	id := sharding.NodeID(body.String())
	storage := body.U64()
	zone := body.String()
	err := body.Finish()
	if err == nil {
		err = sharding.CheckZone(zone)
	}
	if err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if s.Map == nil || s.Version < codec.ZonesVersion {
		// Programs of version 1 ignore the command, so no node may apply it yet.
		return Result{Err: fmt.Errorf("%w: a zone before the cluster has format version %d", kv.ErrInvalid, codec.ZonesVersion)}, nil
	}
	switch known, ok := s.Map.Node(id); {
	case !ok:
		return Result{Err: fmt.Errorf("%w: node %q is not a member of the cluster", kv.ErrInvalid, id)}, nil
	case known.Storage != storage:
		return Result{Err: fmt.Errorf("%w: node %q with storage %016x, want %016x", kv.ErrAccessDenied, id, storage, known.Storage)}, nil
	}
	if s.zoneChangesSets(id, zone) {
		if result, err := s.regroup(b, body); err != nil || result.Err != nil {
			return result, err
		}
	}
	return Result{}, s.setZone(b, id, zone)
}

// setZone changes a node's zone, or removes it.
func (s *State) setZone(b *pebble.Batch, id sharding.NodeID, zone string) error {
	if s.Zones[id] == zone {
		return nil
	}
	s.Zones = maps.Clone(s.Zones)
	if zone == "" {
		delete(s.Zones, id)
		return b.Delete(metaKey(tagZone, string(id)), nil)
	}
	s.Zones[id] = zone
	return b.Set(metaKey(tagZone, string(id)), []byte(zone), nil)
}

// readZones reads the nodes' zones.
func readZones(from pebble.Reader) (sharding.Zones, error) {
	zones := make(sharding.Zones)
	err := walkRows(from, tagZone, func(id string, zone []byte) error {
		zones[sharding.NodeID(id)] = string(zone)
		return sharding.CheckZone(string(zone))
	})
	return zones, err
}

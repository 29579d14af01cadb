package fsm

import (
	"fmt"
	"maps"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Zones returns the nodes' zones. The map is immutable: a change replaces it.
func (c *Catalogue) Zones() sharding.Zones { return *c.zones.Load() }

// AppendNodeZone appends the command that records a node's zone; "" means none. It fails with
// kv.ErrInvalid if the node does not exist, if the zone's name is invalid, or if the cluster's
// format version is below 2, and with kv.ErrAccessDenied if storage is not the recorded one.
//
//	node-zone  id string · storage u64 · zone string
func AppendNodeZone(dst []byte, id sharding.NodeID, storage uint64, zone string) []byte {
	return appendNode(dst, kv.KindNodeZone, id, storage, zone)
}

func (c *Catalogue) nodeZone(b *rowBatch, body *kv.Decoder) (Result, error) {
	id, storage, zone := sharding.NodeID(body.String()), body.U64(), body.String()
	err := body.Finish()
	if err == nil {
		err = sharding.CheckZone(zone)
	}
	if err != nil {
		return Result{Err: invalid(err)}, nil
	}
	if c.next == nil || c.nextVersion < kv.ZonesVersion {
		// Programs of version 1 ignore the command, so no node may apply it yet.
		return Result{Err: fmt.Errorf("%w: a zone before the cluster has format version %d", kv.ErrInvalid, kv.ZonesVersion)}, nil
	}
	switch known, ok := c.next.Node(id); {
	case !ok:
		return Result{Err: fmt.Errorf("%w: node %q is not a member of the cluster", kv.ErrInvalid, id)}, nil
	case known.Storage != storage:
		return Result{Err: fmt.Errorf("%w: node %q with storage %016x, want %016x", kv.ErrAccessDenied, id, storage, known.Storage)}, nil
	}
	return Result{}, c.setZone(b, id, zone)
}

// setZone changes a node's zone, or removes it.
func (c *Catalogue) setZone(b *rowBatch, id sharding.NodeID, zone string) error {
	if c.nextZones[id] == zone {
		return nil
	}
	c.nextZones = maps.Clone(c.nextZones)
	if zone == "" {
		delete(c.nextZones, id)
		return b.Delete(rowKey(sharding.Meta, tagZone, string(id)), nil)
	}
	c.nextZones[id] = zone
	return b.Set(rowKey(sharding.Meta, tagZone, string(id)), []byte(zone), nil)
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

package route

import (
	"context"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
)

const (
	// zonesTTL is how long the nodes' zones are used before they are fetched again.
	zonesTTL = 5 * time.Minute
	// zonesRetry replaces zonesTTL if the map has changed or a node's zone is missing.
	zonesRetry = 10 * time.Second
)

// zoneCache has the zones of the nodes, which are not part of the map.
type zoneCache struct {
	last     atomic.Pointer[knownZones]
	fetching atomic.Bool
	warned   atomic.Bool // that no node is in the caller's zone
}

// knownZones is the result of an attempt to fetch the zones.
type knownZones struct {
	zones sharding.Zones
	epoch uint64 // the epoch of the map at that time; 0 if the attempt failed
	at    time.Time
}

func (c *zoneCache) load() knownZones {
	if known := c.last.Load(); known != nil {
		return *known
	}
	return knownZones{}
}

// FetchZones asks the meta group for the zones of the nodes, if the caller has a zone. Reads repeat
// that in the background.
func (r *Router) FetchZones(ctx context.Context) {
	m := r.Map()
	if r.Zone == "" || m == nil {
		return
	}
	next := &knownZones{zones: r.zones.load().zones, at: time.Now()}
	defer r.zones.last.Store(next)
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	nodes := m.Meta.Replicas
	for _, i := range rand.Perm(len(nodes)) {
		var status struct { // part of a coordinator.NodeStatus
			Epoch uint64         `json:"epoch"`
			Zones sharding.Zones `json:"zones"`
		}
		b, err := r.Send(ctx, nodes[i], wire.MethodStatus, nil)
		if err == nil && json.Unmarshal(b, &status) == nil && status.Epoch > 0 {
			next.zones, next.epoch = status.Zones, m.Epoch
			r.warnIfAlone(status.Zones)
			return
		}
	}
}

// warnIfAlone logs once that no node is in the caller's zone. Reads still work, so a typo would only show in the bill for traffic.
func (r *Router) warnIfAlone(zones sharding.Zones) {
	names := slices.Compact(slices.Sorted(maps.Values(zones)))
	if r.Logger != nil && !slices.Contains(names, r.Zone) && r.zones.warned.CompareAndSwap(false, true) {
		r.Logger.Warn("no node is in the client's zone, so reads go to any node", "zone", r.Zone, "zones", strings.Join(names, ","))
	}
}

// zonesOf returns the known zones of the nodes, or nil if the caller has no zone.
func (r *Router) zonesOf(m *sharding.Map) sharding.Zones {
	if r.Zone == "" {
		return nil
	}
	known, ttl := r.zones.load(), zonesTTL
	if known.epoch != m.Epoch || len(known.zones) < len(m.Nodes) {
		ttl = zonesRetry
	}
	if time.Since(known.at) > ttl && r.zones.fetching.CompareAndSwap(false, true) {
		go func() {
			defer r.zones.fetching.Store(false)
			r.FetchZones(context.Background())
		}()
	}
	return known.zones
}

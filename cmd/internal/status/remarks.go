package status

import (
	"fmt"
	"slices"

	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Remarks describes the cluster as a whole: what prevents an upgrade of its formats, what the loss of a zone would
// affect, and where TCP is blocked.
func (v *View) Remarks() (lines []string) {
	if why := v.heldBack(); why != "" {
		lines = append(lines, why)
	}
	lines = append(lines, v.zoneRemarks()...)
	var blocked alike
	for _, n := range v.Nodes {
		if len(n.blocked) > 0 {
			blocked.addText(n.Node, fmt.Sprintf("%s reaches %s only by QUIC, which uses more CPU time: is the TCP port of the same number open?", n.Node, names(n.blocked)))
		}
	}
	return append(lines, texts(blocked.grouped("%d nodes reach others only by QUIC (%s)"))...)
}

// addCarriers fills in the carriers between nodes.
func (v *View) addCarriers() {
	setting := make(map[sharding.NodeID]string)
	for _, a := range v.answers {
		if a.Status != nil {
			setting[a.Node] = a.Status.Carrier
		}
	}
	for i, a := range v.answers {
		if a.Status == nil {
			continue
		}
		n := &v.Nodes[i]
		n.Carriers = make(map[sharding.NodeID]string)
		for _, m := range a.Status.Members {
			if m.Carrier == "" {
				continue
			}
			n.Carriers[m.Node] = m.Carrier
			if m.Carrier == "quic" && setting[a.Node] == "auto" && setting[m.Node] == "auto" {
				n.blocked = append(n.blocked, m.Node)
			}
		}
	}
}

// addVersions fills in the cluster's format version, and which nodes hold back an upgrade
// to the next one that some node supports.
func (v *View) addVersions() {
	v.ClusterVersion = kv.FirstVersion
	newest := kv.FirstVersion
	for _, a := range v.answers {
		if a.Status != nil {
			v.ClusterVersion = max(v.ClusterVersion, a.Status.ClusterVersion)
			newest = max(newest, a.Status.NewestVersion)
		}
	}
	if newest == v.ClusterVersion {
		return
	}
	for i, a := range v.answers {
		if a.Status == nil {
			v.Nodes[i].HoldsBack = "not responding"
		} else {
			v.Nodes[i].HoldsBack = a.Status.HoldsBack(v.ClusterVersion + 1)
		}
	}
}

// heldBack describes what prevents a higher format version; "" if nothing does.
func (v *View) heldBack() string {
	var who []string
	for _, n := range v.Nodes {
		if n.HoldsBack != "" {
			who = append(who, fmt.Sprintf("%s (%s)", n.Node, n.HoldsBack))
		}
	}
	if len(who) == 0 {
		return ""
	}
	return fmt.Sprintf("cluster format version %d; the upgrade to version %d waits for %s",
		v.ClusterVersion, v.ClusterVersion+1, abridged(who, ", ", maxAlike))
}

// addZones fills in the zones of the nodes, as reported by themselves if they answer, and
// which zones are needed for a majority. Nodes know the zones of others from the meta group:
// the replica that has applied the most entries has the latest ones.
func (v *View) addZones() {
	newest := uint64(0)
	for _, a := range v.answers {
		if a.Status == nil {
			continue
		}
		for _, r := range a.Status.Shards {
			if r.Shard == sharding.Meta && (v.zones == nil || r.Applied > newest) {
				v.zones, newest = a.Status.Zones, r.Applied
			}
		}
	}
	for i, a := range v.answers {
		if a.Status != nil {
			v.Nodes[i].Zone = a.Status.Zone
		} else {
			v.Nodes[i].Zone = v.zones[a.Node]
		}
	}
	if v.m != nil {
		v.AtRisk = v.m.AtRisk(v.zones)
	}
}

// zoneRemarks describes what the loss of a zone would affect, and which nodes prevent shards
// from moving to other zones. In a cluster with a single zone it returns nothing.
func (v *View) zoneRemarks() (lines []string) {
	if !slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.Zone != v.Nodes[0].Zone }) {
		return nil
	}
	var risks []string
	for _, r := range v.AtRisk {
		risks = append(risks, fmt.Sprintf("%s (%s)", r.Zone, terminal.Count(len(r.Shards), "shard", "shards")))
	}
	if len(risks) > 0 {
		lines = append(lines, "losing one of these zones costs shards their majority: "+names(risks))
	}
	if v.m == nil {
		return lines
	}
	if unzoned := v.m.Unzoned(v.zones); len(unzoned) > 0 {
		lines = append(lines, "replicas are spread across zones once every node has a zone; missing: "+names(unzoned))
	}
	return lines
}

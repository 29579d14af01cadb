package status

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"

	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/internal/bytesize"
)

// Console returns what the console shows.
func (v *View) Console() console.Cluster {
	binary := *v
	binary.binaryUnits = true
	return binary.console()
}

func (v *View) console() console.Cluster {
	c := console.Cluster{Level: string(v.Verdict.Level), Summary: v.Verdict.Summary, Alerts: v.alerts(nil), Notes: v.notes()}
	for _, n := range v.Nodes {
		row := console.Node{
			Name: string(n.Node), Addr: n.Addr, Zone: n.Zone, State: n.describe(), Version: n.Version, Until: n.until(), Leads: n.Leads,
			URL: n.consoleURL(), Bad: !n.working() || n.Disk.State.Full() || n.DiskFailing != "",
		}
		if !n.silent() {
			row.Disk, row.Memory = binarySize(n.JournalBytes+n.StoreBytes), binarySize(n.MemoryBytes)
		}
		if n.Disk.Size > 0 {
			row.Free = binarySize(uint64(n.Disk.Free))
		}
		if n.MemoryLimit > 0 {
			row.Memory += " of " + binarySize(n.MemoryLimit)
		}
		if n.Cache != nil {
			row.Cache, row.Hits = n.Cache.usage(binarySize), n.Cache.hits()
		}
		c.Nodes = append(c.Nodes, row)
	}
	if len(c.Nodes) > fullNodes { // the table scrolls, so nodes that do not serve come first
		c.Nodes = slices.Concat(
			slices.DeleteFunc(slices.Clone(c.Nodes), func(n console.Node) bool { return !n.Bad }),
			slices.DeleteFunc(c.Nodes, func(n console.Node) bool { return n.Bad }))
	}
	tasks := v.tasks(false)
	c.Tasks = tasks[:min(len(tasks), maxRows)]
	c.MoreTasks = len(tasks) - len(c.Tasks)
	shards := v.shardExcerpt(false)
	c.ShardSummary, c.MoreShards = shards.summary, shards.more
	for _, s := range shards.rows {
		row := console.Shard{Name: fmt.Sprint(s.Shard), Slots: s.slots(), Leader: string(s.Leader)}
		for _, r := range s.Replicas {
			row.Replicas = append(row.Replicas, r.console(&s))
		}
		c.Shards = append(c.Shards, row)
	}
	return c
}

func (r *Replica) console(s *Shard) console.Replica {
	is := console.Replica{Node: string(r.Node), Bad: r.outOfService()}
	switch {
	case is.Bad || r.Role == absent:
		is.Is = r.state()
	case r.NeedsSnapshot:
		is.Is = fmt.Sprintf("%d behind, has %s of about %s", r.entriesBehind(), binarySize(r.Received), binarySize(s.snapshotSize(r)))
	case r.entriesBehind() > 0:
		is.Is = fmt.Sprintf("%d behind", r.entriesBehind())
	}
	if r.Nonvoter {
		is.Is += " (does not vote)"
	}
	return is
}

// consoleURL returns where a browser finds the node's console, or "" if that is unknown.
func (n *Node) consoleURL() string {
	if n.report == nil || n.report.Console == "" {
		return ""
	}
	at, err := url.Parse(n.report.Console)
	if err != nil {
		return ""
	}
	host, _, err := net.SplitHostPort(n.Addr)
	if err != nil {
		return ""
	}

	switch listens, _ := netip.ParseAddr(at.Hostname()); {
	case at.Hostname() == "" || listens.IsUnspecified():
		at.Host = net.JoinHostPort(host, at.Port())
	case isLoopback(at.Hostname()) && !isLoopback(host):
		return "" // a link would lead to the browser's own machine
	}
	return at.String()
}

func isLoopback(host string) bool {
	addr, _ := netip.ParseAddr(host)
	return host == "localhost" || addr.IsLoopback()
}

// sizeFormat formats a number of bytes.
type sizeFormat func(bytes uint64) string

// binarySize is the format of the console, whose pages also show quotas, which users give in binary units.
func binarySize(bytes uint64) string { return bytesize.Rough(int64(bytes)) }

// size is like the function, for texts that the console shows too.
func (v *View) size(bytes uint64) string {
	if v.binaryUnits {
		return binarySize(bytes)
	}
	return size(bytes)
}

// roughSize is RoughSize for texts that the console shows too.
func (v *View) roughSize(bytes uint64) string {
	if v.binaryUnits {
		return binarySize(bytes)
	}
	return RoughSize(bytes)
}

package cluster

import "github.com/manykv/manykv/internal/health"

// vitalsMetrics are the measurements by which slow nodes are found. They are 0 during a node's first seconds.
var vitalsMetrics = []metric{
	{family{"manykv_probe_delay_seconds", "How late timers fire, or how long syncs take. A node may count as slow from 20 ms.", []string{"resource"}}, gauge, func(g *metricsSnapshot) []sample {
		r := g.vitals()
		return []sample{{r.Processor.Low, []string{string(health.Processor)}}, {r.Disk.Low, []string{string(health.Disk)}}}
	}},
	{family{"manykv_probe_network_delay_seconds", "How much longer probes of a peer take than its distance explains.", []string{"peer"}}, gauge, perLink(func(l health.Link) float64 { return l.Delay.Low })},
	{family{"manykv_probe_packet_loss_ratio", "Recent packet loss to or from a peer. A node may count as slow from 0.025.", []string{"peer"}}, gauge, perLink(func(l health.Link) float64 { return l.Loss.Low })},
}

func (g *metricsSnapshot) vitals() health.Report {
	if r := g.node.vitals.Report(); r != nil {
		return *r
	}
	return health.Report{}
}

func perLink(of func(health.Link) float64) func(*metricsSnapshot) []sample {
	return func(g *metricsSnapshot) (all []sample) {
		links := g.vitals().Links
		for _, id := range append(g.node.peers.ProbeTargets(), g.node.self.Name) { // so that a single node has the metric too
			all = append(all, sample{of(links[id]), []string{string(id)}})
		}
		return all
	}
}

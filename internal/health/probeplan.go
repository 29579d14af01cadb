package health

import (
	"slices"

	"github.com/manykv/manykv/sharding"
)

const (
	// probedPeers is how many peers each node probes, whatever the size of the cluster. Two must
	// agree on a verdict, and the third may be slow itself.
	probedPeers = 3
	// maxPadding is the padding of a probe while a link is in doubt. It takes 52 ms at 10 Mbit/s.
	// Routine probes have half as much.
	maxPadding = 64 << 10
	// trafficPerPadding is how many bytes a node sends and receives before routine padding is due.
	trafficPerPadding = 3 << 20
	// These limit the number of samples from one routine padding to the next.
	minPaddingGap, maxPaddingGap = 2, 30
)

// ProbeTargets returns the peers that a node probes: the next ones in the map that are not down.
func ProbeTargets(m *sharding.Map, v View, self sharding.NodeID) (peers []sharding.NodeID) {
	at := slices.IndexFunc(m.Nodes, func(n sharding.Node) bool { return n.ID == self })
	for i := 1; at >= 0 && i < len(m.Nodes) && len(peers) < probedPeers; i++ {
		if id := m.Nodes[(at+i)%len(m.Nodes)].ID; !v.Nodes[id].IsDown() {
			peers = append(peers, id)
		}
	}
	return peers
}

// Padding decides when a node pads its probes. Only padding reveals a thin or lossy link without
// load, but it costs traffic. All probes of a sample get the same, so that they can be compared.
// The zero value is ready for use.
type Padding struct {
	samples int     // the number of samples since the last padding
	traffic float64 // the bytes sent and received since the last padding
	doubt   int     // the number of samples for which a link remains in doubt
}

// Next returns the bytes of padding for the sample that follows last.
func (p *Padding) Next(last Sample, v View) (bytes int) {
	p.samples++
	p.traffic += last.Work.NetBytes * SampleInterval.Seconds()
	p.doubt = max(0, p.doubt-1)
	if inDoubt(last, v) {
		p.doubt = 2 // a bad link may look good once
	}
	switch {
	case p.doubt > 0:
		bytes = maxPadding
	case p.samples >= maxPaddingGap, p.samples >= minPaddingGap && p.traffic >= trafficPerPadding:
		bytes = maxPadding / 2
	default:
		return 0
	}
	p.samples, p.traffic = 0, 0
	return bytes
}

// inDoubt reports whether a link is known to be slow, or looks worse than another. If all look bad,
// more padding would only add to their load.
func inDoubt(s Sample, v View) bool {
	var delays, losses []float64
	for id, p := range s.Probes {
		if v.Nodes[id].Slow.Cause == Network {
			return true
		}
		delays = append(delays, excess(p.took().Seconds(), p.Shortest.Seconds()))
		losses = append(losses, float64(p.Out.Lost+p.In.Lost)/float64(max(1, p.Out.Sent+p.In.Sent)))
	}
	uneven := func(values []float64, floor float64) bool {
		return len(values) > 0 && slices.Max(values) > floor/2+2*slices.Min(values)
	}
	return uneven(delays, MinDelay.Seconds()) || uneven(losses, minLoss)
}

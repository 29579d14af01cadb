//go:build unix

package jepsen

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/sharding"
)

// Plot draws throughput, the longest call and the shards of each node, one above the other, as an SVG file.
func (r *DemoResult) Plot() string {
	const (
		left   = plotLeft - 70 // there are no names of faults
		height = plotTop + plotHeight + 46
		margin = 14
	)
	all := intervals(r.calls, r.length, max(1, int(time.Duration(r.length).Seconds())))
	keys := demoBatch * float64(len(all)) / time.Duration(r.length).Seconds()
	throughput := []line{
		{"get-many", "reads", series(all, func(b interval) float64 { return float64(b.reads) * keys })},
		{"set-many", "writes", series(all, func(b interval) float64 { return float64(b.writes) * keys })},
	}
	latency := []line{
		{"longest", "unknown", series(all, func(b interval) float64 { return seconds(b.max) * 1000 })},
		{"median", "reads", series(all, func(b interval) float64 { return seconds(b.p50) * 1000 })},
	}
	shards := r.shardLines()
	var b strings.Builder
	open(&b, left, 3*height+margin+24)
	b.WriteString("<style>svg{font-size:14px}path.reads,path.writes,path.unknown{stroke-width:1.5}.fault{fill:#888;fill-opacity:.16}</style>\n")
	for i, p := range []struct {
		title, unit string
		lines       []line
	}{
		{"Keys per second, under a fixed load", "", throughput},
		{"Longest call in each second", " ms", latency},
		{"Shards per node", "", shards},
	} {
		fmt.Fprintf(&b, `<g transform="translate(0 %d)">`+"\n", margin+i*height)
		panel(&b, p.title, r.adds, r.length, linear(p.unit, p.lines), p.lines)
		for _, add := range r.adds {
			fmt.Fprintf(&b, `<text x="%.1f" y="%d">+%s</text>`+"\n", x(add.Begin, r.length)+2, plotTop+16, add.Nodes[0])
		}
		b.WriteString("</g>\n")
	}
	fmt.Fprintf(&b, `<text x="%d" y="%d">Shaded: while “manykv node add” runs. Calls have %d keys with values of %d bytes. All nodes and the client share %d processors.</text>`+"\n",
		plotLeft, margin+3*height+8, demoBatch, demoValue, runtime.NumCPU())
	b.WriteString("</svg>\n")
	return b.String()
}

// shardLines returns the number of shards in the cluster, and for each node the number of which it has a replica.
func (r *DemoResult) shardLines() []line {
	if len(r.samples) == 0 {
		return nil
	}
	layouts := make([]*sharding.Map, plotIntervals)
	for i := range layouts {
		after, _ := slices.BinarySearchFunc(r.samples, r.length/plotIntervals*int64(i), func(s sample, at int64) int { return int(s.at - at) })
		layouts[i] = r.samples[min(after, len(r.samples)-1)].layout
	}
	lines := []line{{"whole cluster", "unknown", series(layouts, func(m *sharding.Map) float64 { return float64(len(m.Groups)) })}}
	for node := range demoFounders + len(r.adds) {
		l := line{class: "reads", values: series(layouts, func(m *sharding.Map) float64 { return replicasOf(m, sharding.NodeID(nodeName(node))) })}
		if node >= demoFounders {
			l.class = "writes"
		}
		l.name = map[int]string{0: "each founder", demoFounders: "each added node"}[node]
		lines = append(lines, l)
	}
	return lines
}

// replicasOf returns the number of data shards that a node holds; NaN if it is not a member.
func replicasOf(m *sharding.Map, id sharding.NodeID) (n float64) {
	if _, ok := m.Node(id); !ok {
		return math.NaN()
	}
	for _, g := range m.Groups {
		if slices.Contains(g.Replicas, id) {
			n++
		}
	}
	return n
}

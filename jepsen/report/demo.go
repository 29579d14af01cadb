//go:build linux

package report

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/fault"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

// Demo is what was measured and checked while a cluster grew. Times are nanoseconds since the load began.
type Demo struct {
	Founders   int // the number of nodes at first
	BatchKeys  int // the number of keys in a call
	ValueBytes int
	Length     int64

	Checks  []Check
	Calls   []check.Operation // one for each successful call, without keys
	Adds    []fault.Record    // one for each time that 'manykv node add' ran
	Samples []Sample
}

// Sample is the cluster's map at a time.
type Sample struct {
	At     int64
	Layout *sharding.Map
}

// Err returns the failed checks; nil if there are none.
func (r *Demo) Err() error { return failures(r.Checks) }

// Text returns the checks and the main figures as text for a terminal.
func (r *Demo) Text() string {
	var b strings.Builder
	b.WriteString(checksText(r.Checks))
	first, last := r.Adds[0].Begin, r.Adds[len(r.Adds)-1].End
	fmt.Fprintf(&b, "\n%-16s %8s %10s %10s %10s\n", "", "keys/s", "p50", "p99", "longest")
	for _, period := range []struct {
		name       string
		begin, end int64
	}{
		{fmt.Sprintf("%d nodes", r.Founders), 0, first},
		{"while growing", first, last},
		{fmt.Sprintf("%d nodes", r.Founders+len(r.Adds)), last, r.Length},
	} {
		calls := slices.DeleteFunc(slices.Clone(r.Calls), func(op check.Operation) bool { return op.Return < period.begin })
		all := intervals(calls, period.end, 1)[0]
		const precision = 100 * time.Microsecond
		fmt.Fprintf(&b, "%-16s %8.0f %10v %10v %10v\n", period.name, float64((all.reads+all.writes)*r.BatchKeys)/time.Duration(period.end-period.begin).Seconds(),
			all.p50.Round(precision), all.p99.Round(precision), all.max.Round(precision))
	}
	b.WriteString("The load is fixed: all nodes share this machine's processors, so more nodes cannot serve more.\n")
	return b.String()
}

// Plot draws throughput, the longest call and the shards of each node, one above the other, as an SVG file.
func (r *Demo) Plot() string {
	const (
		left   = plotLeft - 70 // there are no names of faults
		height = plotTop + plotHeight + 46
		margin = 14
	)
	all := intervals(r.Calls, r.Length, max(1, int(time.Duration(r.Length).Seconds())))
	keys := float64(r.BatchKeys) * float64(len(all)) / time.Duration(r.Length).Seconds()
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
		panel(&b, p.title, r.Adds, r.Length, linear(p.unit, p.lines), p.lines)
		for _, add := range r.Adds {
			fmt.Fprintf(&b, `<text x="%.1f" y="%d">+%s</text>`+"\n", x(add.Begin, r.Length)+2, plotTop+16, add.Nodes[0])
		}
		b.WriteString("</g>\n")
	}
	fmt.Fprintf(&b, `<text x="%d" y="%d">Shaded: while “manykv node add” runs. Calls have %d keys with values of %d bytes. All nodes and the client share %d processors.</text>`+"\n",
		plotLeft, margin+3*height+8, r.BatchKeys, r.ValueBytes, runtime.NumCPU())
	b.WriteString("</svg>\n")
	return b.String()
}

// shardLines returns the number of shards in the cluster, and for each node the number of which it has a replica.
func (r *Demo) shardLines() []line {
	if len(r.Samples) == 0 {
		return nil
	}
	layouts := make([]*sharding.Map, plotIntervals)
	for i := range layouts {
		after, _ := slices.BinarySearchFunc(r.Samples, r.Length/plotIntervals*int64(i), func(s Sample, at int64) int { return int(s.At - at) })
		layouts[i] = r.Samples[min(after, len(r.Samples)-1)].Layout
	}
	lines := []line{{"whole cluster", "unknown", series(layouts, func(m *sharding.Map) float64 { return float64(len(m.Groups)) })}}
	for node := range r.Founders + len(r.Adds) {
		l := line{class: "reads", values: series(layouts, func(m *sharding.Map) float64 { return replicasOf(m, sharding.NodeID(testbed.NodeName(node))) })}
		if node >= r.Founders {
			l.class = "writes"
		}
		l.name = map[int]string{0: "each founder", r.Founders: "each added node"}[node]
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

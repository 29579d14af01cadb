//go:build linux

package report

import (
	"cmp"
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
)

// Plots of a run over time: SVG, drawn from intervals, so that their size does not grow
// with the run.

const (
	plotWidth, plotHeight = 1000, 200
	plotLeft, plotTop     = 190, 16 // margins; the left one has the names of faults
	plotIntervals         = 500
	rowHeight             = 18
)

// interval summarizes the operations in a part of the run's time.
type interval struct {
	reads, writes, unknown int
	p50, p99, max          time.Duration
}

// intervals groups operations by the time when they ended; for those of unknown outcome, by the time
// of the call. It omits operations after length, which are the final reads.
func intervals(operations []check.Operation, length int64, count int) []interval {
	out := make([]interval, count)
	took := make([][]time.Duration, count)
	for i := range operations {
		op := &operations[i]
		at := op.Return
		if at == check.Never {
			at = op.Call
		}
		n := int(float64(at) / float64(length) * float64(count))
		if n >= count {
			continue
		}
		b := &out[n]
		switch {
		case op.Return == check.Never:
			b.unknown++
			continue
		case op.Kind.Reads():
			b.reads++
		default:
			b.writes++
		}
		took[n] = append(took[n], time.Duration(op.Return-op.Call))
	}
	for n, t := range took {
		if len(t) == 0 {
			continue
		}
		slices.Sort(t)
		out[n].p50 = t[len(t)/2]
		out[n].p99 = t[min(len(t)-1, len(t)*99/100)]
		out[n].max = t[len(t)-1]
	}
	return out
}

// line is one line of a plot. Its values are at equal distances; NaN leaves a gap. Without a name, it has no legend.
type line struct {
	name, class string
	values      []float64
}

// series returns a value for each item.
func series[T any](items []T, value func(T) float64) []float64 {
	values := make([]float64, len(items))
	for i, item := range items {
		values[i] = value(item)
	}
	return values
}

// seconds returns NaN for the latencies of an interval without operations.
func seconds(d time.Duration) float64 {
	if d == 0 {
		return math.NaN()
	}
	return d.Seconds()
}

// scale turns a value into a height above the bottom, 0 to 1.
type scale struct {
	to    func(v float64) float64
	ticks []float64
	label func(v float64) string
}

// linear returns a scale with round ticks from 0, which leaves some room above the lines.
func linear(unit string, lines []line) scale {
	const maxTicks, room = 6, 1.15
	top := 1.0
	for _, l := range lines {
		for _, v := range l.values {
			if v*room > top { // false for NaN
				top = v * room
			}
		}
	}
	step := 1.0
	for i := 0; step*maxTicks < top; i++ {
		step *= []float64{2, 2.5, 2}[i%3]
	}
	s := scale{to: func(v float64) float64 { return v / top }, label: func(v float64) string { return fmt.Sprintf("%.0f%s", v, unit) }}
	for v := 0.0; v <= top; v += step {
		s.ticks = append(s.ticks, v)
	}
	return s
}

// plotThroughput draws what clients got done, and plotLatency how long it took, with
// the faults behind.
func plotThroughput(operations []check.Operation, faults []nemesis.Record, length int64) string {
	all := intervals(operations, length, plotIntervals)
	perSecond := plotIntervals / (time.Duration(length).Seconds())
	lines := []line{
		{"reads", "reads", series(all, func(b interval) float64 { return float64(b.reads) * perSecond })},
		{"writes", "writes", series(all, func(b interval) float64 { return float64(b.writes) * perSecond })},
		{"outcome unknown", "unknown", series(all, func(b interval) float64 { return float64(b.unknown) * perSecond })},
	}
	return plot("operations of the task registers", faults, length, linear("/s", lines), lines)
}

// plotLatency draws percentiles of latency on a logarithmic scale.
func plotLatency(operations []check.Operation, faults []nemesis.Record, length int64) string {
	const bottom, top = 1e-4, 10.0 // seconds
	log := scale{
		to:    func(v float64) float64 { return math.Log(min(max(v, bottom), top)/bottom) / math.Log(top/bottom) },
		ticks: []float64{1e-4, 1e-3, 1e-2, 0.1, 1, 10},
		label: func(v float64) string { return time.Duration(v * float64(time.Second)).String() },
	}
	all := intervals(operations, length, plotIntervals)
	return plot("latency of completed operations", faults, length, log, []line{
		{"p50", "reads", series(all, func(b interval) float64 { return seconds(b.p50) })},
		{"p99", "writes", series(all, func(b interval) float64 { return seconds(b.p99) })},
		{"max", "unknown", series(all, func(b interval) float64 { return seconds(b.max) })},
	})
}

// plot returns an SVG with one panel.
func plot(title string, faults []nemesis.Record, length int64, s scale, lines []line) string {
	var b strings.Builder
	open(&b, plotTop+plotHeight+30)
	panel(&b, title, faults, length, s, lines)
	b.WriteString("</svg>\n")
	return b.String()
}

// panel draws lines with their axes and legend, and the faults behind them.
func panel(b *strings.Builder, title string, faults []nemesis.Record, length int64, s scale, lines []line) {
	fmt.Fprintf(b, `<text class="title" x="%d" y="11">%s</text>`+"\n", plotLeft, html.EscapeString(title))
	for _, f := range faults {
		fmt.Fprintf(b, `<rect class="fault" x="%.1f" y="%d" width="%.1f" height="%d">%s</rect>`+"\n", x(f.Begin, length), plotTop, width(f, length), plotHeight, tooltip(f))
	}
	for _, v := range s.ticks {
		y := plotTop + plotHeight*(1-s.to(v))
		fmt.Fprintf(b, `<path class="grid" d="M%d %.1fh%d"/><text x="%d" y="%.1f" text-anchor="end">%s</text>`+"\n", plotLeft, y, plotWidth, plotLeft-6, y+4, s.label(v))
	}
	axis(b, plotTop+plotHeight, length)
	legend := plotLeft + 500
	for _, l := range lines {
		fmt.Fprintf(b, `<path class="%s" d="%s"/>`+"\n", l.class, path(l.values, s))
		if l.name != "" {
			fmt.Fprintf(b, `<text class="%s" x="%d" y="11">%s</text>`+"\n", l.class, legend, html.EscapeString(l.name))
			legend += 150
		}
	}
}

// path draws a line, with gaps where there are no values.
func path(values []float64, s scale) string {
	var b strings.Builder
	pen := "M"
	for i, v := range values {
		if math.IsNaN(v) {
			pen = "M"
			continue
		}
		if pen == "L" && i+1 < len(values) && v == values[i-1] && v == values[i+1] {
			continue // the line is level here
		}
		fmt.Fprintf(&b, "%s%.1f %.1f", pen, plotLeft+(float64(i)+0.5)/float64(len(values))*plotWidth, plotTop+plotHeight*(1-s.to(v)))
		pen = "L"
	}
	return b.String()
}

// plotTimeline draws a row for each kind of fault.
func plotTimeline(faults []nemesis.Record, length int64) string {
	sorted := kindsOf(faults)
	var b strings.Builder
	open(&b, plotTop+rowHeight*len(sorted)+30)
	for i, kind := range sorted {
		y := plotTop + rowHeight*i
		fmt.Fprintf(&b, `<path class="grid" d="M%d %dh%d"/><text x="%d" y="%d">%s</text>`+"\n", plotLeft, y+rowHeight, plotWidth, 0, y+13, html.EscapeString(kind))
	}
	for _, f := range faults {
		y := plotTop + rowHeight*slices.Index(sorted, f.Kind)
		fmt.Fprintf(&b, `<rect class="bar" x="%.1f" y="%d" width="%.1f" height="%d">%s</rect>`+"\n",
			x(f.Begin, length), y+3, width(f, length), rowHeight-5, tooltip(f))
	}
	axis(&b, plotTop+rowHeight*len(sorted), length)
	b.WriteString("</svg>\n")
	return b.String()
}

// style makes an SVG readable by itself, on light and dark backgrounds.
const style = `<style>
svg{font:11px sans-serif;background:#fff}text{fill:#333}.title{font-weight:bold}
.grid{stroke:#ddd;fill:none}.fault{fill:#e4572e;fill-opacity:.13}.bar{fill:#e4572e;fill-opacity:.8}
path.reads{stroke:#1f77b4;fill:none}path.writes{stroke:#2ca02c;fill:none}path.unknown{stroke:#d62728;fill:none}
text.reads{fill:#1f77b4}text.writes{fill:#2ca02c}text.unknown{fill:#d62728}
@media(prefers-color-scheme:dark){svg{background:#1b1b1b}text{fill:#ccc}.grid{stroke:#444}
path.reads{stroke:#58a6ff}path.writes{stroke:#56d364}path.unknown{stroke:#ff7b72}
text.reads{fill:#58a6ff}text.writes{fill:#56d364}text.unknown{fill:#ff7b72}}
</style>
`

// open begins an SVG.
func open(b *strings.Builder, height int) {
	const right = 32 // for the last label of the axis
	fmt.Fprintf(b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="100%%">`+"\n"+style, plotLeft+plotWidth+right, height)
}

// axis draws the times.
func axis(b *strings.Builder, y int, length int64) {
	const maxTicks = 12
	step := int64(time.Second)
	for i := 0; step*maxTicks < length; i++ {
		step *= []int64{5, 2, 3, 2}[i%4] // 5 s, 10 s, 30 s, 1 minute, and the same in minutes
	}
	for at := int64(0); at <= length; at += step {
		fmt.Fprintf(b, `<text x="%.1f" y="%d" text-anchor="middle">%s</text>`+"\n", x(at, length), y+16, time.Duration(at))
	}
}

func x(at, length int64) float64 {
	return plotLeft + float64(min(at, length))/float64(length)*plotWidth
}

// width returns the width of a fault, which has a minimum to remain visible.
func width(f nemesis.Record, length int64) float64 {
	return max(1, x(cmp.Or(f.End, length), length)-x(f.Begin, length))
}

func tooltip(f nemesis.Record) string {
	text := fmt.Sprintf("%s %s, %v to %v: %s", f.Kind, strings.Join(f.Nodes, " "),
		time.Duration(f.Begin).Round(time.Millisecond), time.Duration(f.End).Round(time.Millisecond), f.Detail)
	return "<title>" + html.EscapeString(text) + "</title>"
}

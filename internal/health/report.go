package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/distance"
	"github.com/manykv/manykv/sharding"
)

const (
	// SampleInterval is the time between two samples of a node.
	SampleInterval = time.Second
	// windowSamples is how many samples a report covers. A fault must show in all but one of them.
	windowSamples = 5
	// transferRoundTrips is how many round trips a probe may take on a healthy link. Its padding
	// needs several in each direction while the congestion window is small.
	transferRoundTrips = 10
	// steadyRoundTrips is the tighter allowance for a round trip that may be a queue after all.
	steadyRoundTrips = 5
	// minDistance is the round trip from which that allowance hides a link of 10 Mbit/s.
	minDistance = 10 * time.Millisecond
	// maxJitter is how much busy nodes make even a steady round trip vary.
	maxJitter = 6 * time.Millisecond
	// minPackets is the smallest denominator of a loss ratio, so that a few packets prove nothing.
	minPackets = 200
)

// Work is what a node's process uses of each resource.
type Work struct {
	Cores     float64 `json:"cores"`     // processor time per second
	MaxCores  float64 `json:"max_cores"` // the number of cores that the process may use
	DiskBytes float64 `json:"disk"`      // bytes read from and written to disk per second
	NetBytes  float64 `json:"network"`   // bytes sent and received per second
}

// Packets counts the packets of one direction of a link.
type Packets struct{ Sent, Lost int64 }

// Probe is one measurement of the link to a peer.
type Probe struct {
	RoundTrip time.Duration // the duration of an empty call
	Transfer  time.Duration // the duration of a padded call; 0 if there was none
	Shortest  time.Duration // the shortest round trip in recent minutes, or since the route has changed
	Out, In   Packets       // all packets to and from the peer since the previous probe
}

// Sample is what a node has measured in one SampleInterval.
type Sample struct {
	Processor time.Duration // the mean lateness of a timer
	Disk      time.Duration // the duration of a sync
	Work      Work
	Probes    map[sharding.NodeID]Probe  // the probes of the peers that showed signs of life
	Backlog   float64                    // the share of the time in which entries for several peers waited for the network
	Applying  map[sharding.Shard]float64 // for the data shards that the node leads: the share of the time spent on applying
}

// Range is the span of a measurement without its outliers, in seconds or as a ratio.
type Range struct {
	Low  float64 `json:"low"`
	High float64 `json:"high"`
}

// Link sums up the recent probes of one peer.
type Link struct {
	Delay    Range   `json:"delay"`    // the duration of probes beyond what the distance explains
	Loss     Range   `json:"loss"`     // the share of lost packets in the worse direction
	Took     float64 `json:"took"`     // the high end of the whole duration of probes, in seconds
	Distance float64 `json:"distance"` // the shortest round trip, in seconds
}

// Report sums up a node's recent samples. Nodes exchange it as JSON.
type Report struct {
	Processor Range                    `json:"processor"`
	Disk      Range                    `json:"disk"`
	Work      Work                     `json:"work"`
	Links     map[sharding.NodeID]Link `json:"links,omitempty"`
	Backlog   float64                  `json:"-"`               // the mean of the samples
	Leads     bool                     `json:"leads,omitempty"` // whether the node leads a data shard
	Saturated []sharding.Shard         `json:"saturated,omitempty"`
}

// Window holds a node's recent samples. The zero value is empty.
type Window struct {
	samples []Sample
	steady  map[sharding.NodeID]time.Duration // the steady round trips at the last report
}

// Add adds a sample and returns the resulting report, or nil while there are too few samples.
func (w *Window) Add(newest Sample) *Report {
	w.samples = append(w.samples, newest)
	if len(w.samples) < windowSamples {
		return nil
	}
	r := &Report{Work: Work{MaxCores: newest.Work.MaxCores}, Links: make(map[sharding.NodeID]Link)}
	r.Leads, r.Saturated = len(newest.Applying) > 0, saturatedShards(w.samples)
	var processor, disk []time.Duration
	probes := make(map[sharding.NodeID][]Probe)
	for _, s := range w.samples {
		processor = append(processor, s.Processor)
		disk = append(disk, s.Disk)
		r.Work.Cores += s.Work.Cores / windowSamples
		r.Work.DiskBytes += s.Work.DiskBytes / windowSamples
		r.Work.NetBytes += s.Work.NetBytes / windowSamples
		r.Backlog += s.Backlog / windowSamples
		for id, p := range s.Probes {
			probes[id] = append(probes[id], p)
		}
	}
	r.Processor, r.Disk = rangeOf(processor), rangeOf(disk)
	steady := make(map[sharding.NodeID]time.Duration)
	for id, all := range probes {
		if len(all) >= windowSamples-1 {
			steady[id] = steadyRoundTrip(all, w.steady[id])
			r.Links[id] = linkOf(all, steady[id])
		}
	}
	w.samples, w.steady = slices.Delete(w.samples, 0, 1), steady
	return r
}

// rangeOf returns the range of a window's values without the lowest and the highest. One value may
// be missing, and then counts as the lowest.
func rangeOf(values []time.Duration) Range {
	slices.Sort(values)
	return Range{Low: values[len(values)-(windowSamples-1)].Seconds(), High: values[len(values)-2].Seconds()}
}

func linkOf(probes []Probe, steady time.Duration) Link {
	var durations []time.Duration
	var out, in []Packets
	for _, p := range probes {
		durations = append(durations, p.took())
		out = append(out, p.Out)
		in = append(in, p.In)
	}
	// A queue makes round trips vary, so steady ones suggest that the route has become longer. That
	// may be chance, so it only lowers the low end: it prevents a verdict, but proves no link good.
	known := probes[len(probes)-1].Shortest.Seconds()
	took, a, b := rangeOf(durations), lossOf(out), lossOf(in)
	low := min(excess(took.Low, known), max(0, took.Low-steadyRoundTrips*steady.Seconds()))
	return Link{
		Delay:    Range{Low: low, High: excess(took.High, known)},
		Loss:     Range{Low: max(a.Low, b.Low), High: max(a.High, b.High)},
		Took:     took.High,
		Distance: known,
	}
}

// steadyRoundTrip returns the round trip that most of a window's probes have in common, or 0. The
// previous one holds while it matches the fastest probes, so that it outlasts a brief disturbance.
func steadyRoundTrip(probes []Probe, previous time.Duration) time.Duration {
	const span = windowSamples / 2
	near := func(a, b time.Duration) bool { return (a - b).Abs() <= a/50+min(a/6, maxJitter) }
	all := make([]time.Duration, len(probes))
	for i, p := range probes {
		all[i] = p.RoundTrip
	}
	slices.Sort(all)
	for i, low := range all[:2] { // one probe may date from before a change of the route
		if low <= distance.Max && near(low, all[i+span]) {
			return low
		}
	}
	if near(all[0], all[1]) && near(all[span], all[len(all)-1]) && len(all) == windowSamples && all[span] <= distance.Max {
		return all[0] // two probes are of a shorter route, and the others of a longer one
	}
	if near(previous, all[0]) && all[span] <= previous+previous/4+maxJitter {
		return previous
	}
	return 0
}

func (p Probe) took() time.Duration { return cmp.Or(p.Transfer, p.RoundTrip) }

// excess returns the part of a probe's duration that the link's round trip does not explain.
func excess(took, roundTrip float64) float64 { return max(0, took-transferRoundTrips*roundTrip) }

// lossOf returns the share of lost packets without and with the worst sample.
func lossOf(samples []Packets) Range {
	var all, worst Packets
	for _, p := range samples {
		all.Sent += p.Sent
		all.Lost += p.Lost
		if p.Lost > worst.Lost {
			worst = p
		}
	}
	rest := Packets{Sent: all.Sent - worst.Sent, Lost: all.Lost - worst.Lost}
	return Range{Low: rest.loss(), High: max(rest.loss(), all.loss())}
}

func (p Packets) loss() float64 { return min(1, float64(p.Lost)/float64(max(p.Sent, minPackets))) }

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

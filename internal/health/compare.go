package health

import (
	"math"
	"slices"
	"time"

	"github.com/manykv/manykv/sharding"
)

const (
	// MinDelay is the smallest delay that can make a node slow. Schedulers and spinning disks cause
	// shorter ones on healthy machines.
	MinDelay = 20 * time.Millisecond
	// paddingCost is how long two busy but healthy nodes may take to handle the padding of a probe.
	paddingCost = 25 * time.Millisecond
	// minLoss is the smallest share of lost packets that can make a node slow. Healthy long-distance
	// links lose up to 1 %.
	minLoss = 0.025
	// slowFactor is how many times worse than its peers a slow node is.
	slowFactor = 4
	// similarFactor is the largest ratio at which two nodes' delays, or their work, count as equal.
	similarFactor = 1.25
	// leaderFactor is how many times as much processor time leading the shards may take as following them.
	leaderFactor = 1.6
	// minWitnesses is how many peers it takes to tell which of two nodes is the odd one.
	minWitnesses = 2
	// probeWakeups is how often a sync or a call waits for the node's processor.
	probeWakeups = 3

	// Less work than this overloads no healthy machine, and so explains no delay.
	minCores     = 0.45
	minDiskBytes = 16 << 20
	minNetBytes  = 10 << 20
	// contendedWait is more than the slack of a timer explains.
	contendedWait = 2500 * time.Microsecond
	// saturation is the share of its cores at which a process begins to wait for itself.
	saturation = 0.7
	// ampleCores is the CPU limit from which a node's saturation is blamed on its load, even if its peers have more.
	ampleCores = 2
)

// comparison sets a node's measurement against the same measurement of its peers.
type comparison struct {
	own       Range
	typical   float64 // the high end of the peers' range, which rises first if all nodes slow down
	floor     float64 // the smallest value that matters
	slack     float64 // the amount by which healthy peers may exceed the floor
	explained float64 // the part of the node's measurement that its processor may have caused
}

func (c comparison) slow() bool {
	return c.own.Low-c.explained >= max(c.floor, slowFactor*c.typical) && c.typical < c.floor+c.slack
}

func (c comparison) normal() bool { return c.own.High < c.floor/2+similarFactor*c.typical }

// finding is the result for one kind of measurement. It is inconclusive if neither flag is set.
type finding struct {
	figures      comparison
	slow, normal bool
}

func (f finding) delay(cause Cause) Slowness {
	return Slowness{Cause: cause, Measured: duration(f.figures.own.Low), Typical: duration(f.figures.typical)}
}

// examine returns why a node is slow, if it is, and whether all its measurements are normal.
func examine(m *sharding.Map, reports Reports, id sharding.NodeID) (found Slowness, normal bool) {
	c := candidate{id: id, own: reports[id], peers: make([]*Report, 0, len(reports))}
	for _, n := range m.Nodes {
		if r := reports[n.ID]; r != nil && n.ID != id {
			c.peers = append(c.peers, r)
		}
	}
	waits := probeWakeups * c.own.Processor.High
	processor := c.compareLocal(0, func(r *Report) Range { return r.Processor })
	disk := c.compareLocal(waits, func(r *Report) Range { return r.Disk })
	delay := c.compareLinks(linkDelay, waits)
	loss := c.compareLinks(linkLoss, 0)
	switch {
	case processor.figures.typical >= MinDelay.Seconds():
		// The node and its peers lack processor time, which distorts all their measurements.
	case processor.slow && !c.busyProcessor():
		found = processor.delay(Processor)
	case disk.slow && !c.worksHarder(minDiskBytes, func(r *Report) float64 { return r.Work.DiskBytes }):
		found = disk.delay(Disk)
	case loss.slow && !c.busyNetwork():
		found = Slowness{Cause: Network, Loss: perMille(loss.figures.own.Low), TypicalLoss: perMille(loss.figures.typical)}
	case delay.slow && !c.busyNetwork():
		found = delay.delay(Network)
	}
	return found, processor.normal && disk.normal && delay.normal && loss.normal
}

func perMille(ratio float64) uint16 { return uint16(math.Round(1000 * ratio)) }

// candidate is a node under examination, with its own report and those of all other nodes.
type candidate struct {
	id    sharding.NodeID
	own   *Report
	peers []*Report
}

// medians returns the lower and the upper median of a value over the peers.
func (c candidate) medians(of func(*Report) float64) (lower, upper float64) {
	if len(c.peers) == 0 {
		return 0, 0
	}
	values := make([]float64, len(c.peers))
	for i, r := range c.peers {
		values[i] = of(r)
	}
	slices.Sort(values)
	return values[(len(values)-1)/2], values[len(values)/2]
}

// compareLocal judges a delay that each node measures itself.
func (c candidate) compareLocal(explained float64, of func(*Report) Range) finding {
	figures := comparison{own: of(c.own), floor: MinDelay.Seconds(), explained: explained}
	if figures.normal() { // the usual case needs no sorting
		return finding{normal: true}
	}
	lower, upper := c.medians(func(r *Report) float64 { return of(r).High })
	figures.typical = lower // so that one struggling peer of two does not make the node look normal
	normal := figures.normal()
	figures.typical = upper
	return finding{figures: figures, slow: len(c.peers) >= minWitnesses && figures.slow(), normal: normal}
}

// linkMeasure is one of the measurements of a link.
type linkMeasure struct {
	floor float64 // the smallest value that matters
	slack float64 // the amount by which healthy links may exceed the floor
	// of returns a link's value, and whether a low one proves that the link is good.
	of func(Link) (value Range, reliable bool)
	// reference returns the value of another link, for comparison with a link.
	reference func(link, other Link) float64
}

var linkDelay = linkMeasure{
	floor: MinDelay.Seconds(),
	slack: paddingCost.Seconds(),
	of:    func(l Link) (Range, bool) { return l.Delay, l.Distance < minDistance.Seconds() },
	// The larger allowance of a more distant link would hide a congestion that both links share.
	reference: func(link, other Link) float64 { return excess(other.Took, min(link.Distance, other.Distance)) },
}

var linkLoss = linkMeasure{
	floor:     minLoss,
	of:        func(l Link) (Range, bool) { return l.Loss, true },
	reference: func(_, other Link) float64 { return other.Loss.High },
}

// compareLinks judges a measurement that peers take of their links to the node, less a part that has
// another explanation. Each peer compares that link with its best other one, which cancels out the
// peer's own troubles.
func (c candidate) compareLinks(measure linkMeasure, explained float64) (f finding) {
	witnesses, slow, normal, good := 0, 0, 0, false
	for _, r := range c.peers {
		link, probed := r.Links[c.id]
		if !probed {
			continue
		}
		witnesses++
		own, reliable := measure.of(link)
		good = good || reliable && own.High < measure.floor/2
		figures := comparison{own: own, floor: measure.floor, slack: measure.slack, explained: explained}
		others := make([]float64, 0, probedPeers)
		for id, l := range r.Links {
			if id != c.id {
				others = append(others, measure.reference(link, l))
			}
		}
		if len(others) > 0 {
			figures.typical = slices.Min(others)
		}
		switch {
		case len(others) > 0 && figures.slow():
			slow++
			f.figures = figures
		case figures.normal():
			normal++
		}
	}
	f.slow = slow >= minWitnesses && !good
	f.normal = good && slow == 0 || 2*normal > witnesses || len(c.peers) == 0
	return f
}

// worksHarder reports whether the node uses much of a resource, and more than its peers. It takes
// the lower median, because a snapshot keeps two nodes of three busy.
func (c candidate) worksHarder(floor float64, of func(*Report) float64) bool {
	typical, _ := c.medians(of)
	return of(c.own) >= max(floor, similarFactor*typical)
}

// busyProcessor reports whether the node's own work explains why it waits for a processor. If its
// peers wait too, processors are scarce, and even a little extra work does.
func (c candidate) busyProcessor() bool {
	floor := minCores
	if _, wait := c.medians(func(r *Report) float64 { return r.Processor.High }); wait >= contendedWait.Seconds() {
		floor = 0
	}
	return c.saturated() || c.own.Work.Cores >= floor && c.worksHarder(0, coresAsFollower)
}

// coresAsFollower leaves out the work of leading. One node does all of that, and would otherwise always be excused.
func coresAsFollower(r *Report) float64 {
	if r.Leads {
		return r.Work.Cores / leaderFactor
	}
	return r.Work.Cores
}

// saturated reports whether the node uses most of its cores. A small CPU limit counts only if the peers have it too.
// Otherwise that limit is the fault, and the peers can take over the work.
func (c candidate) saturated() bool {
	typical, _ := c.medians(func(r *Report) float64 { return r.Work.MaxCores })
	return c.own.Work.Cores > saturation*max(c.own.Work.MaxCores, min(typical, ampleCores))
}

// busyNetwork includes a busy processor, which leaves packets unread.
func (c candidate) busyNetwork() bool {
	return c.busyProcessor() || c.worksHarder(minNetBytes, func(r *Report) float64 { return r.Work.NetBytes })
}

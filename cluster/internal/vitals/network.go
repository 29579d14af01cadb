package vitals

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/distance"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

const (
	// probeTimeout ends a sample's probes before the next sample is due.
	probeTimeout = health.SampleInterval * 85 / 100
	// keptRoundTrips covers ten minutes, in which even a saturated link's queue is short at some point.
	keptRoundTrips = 600
	// A link gets extraRoundTrips with each probe until it has minRoundTrips.
	extraRoundTrips, minRoundTrips = 5, 60
	// steadyRoundTrips is how many probes in a row show that a route has become longer.
	steadyRoundTrips = 12
)

// prober probes the links to some peers. Its calls use the connections of requests, so they meet
// the same conditions on either carrier.
type prober struct {
	cfg   Config
	links map[sharding.NodeID]*link
}

// link is what a prober remembers about a peer.
type link struct {
	roundTrips  []time.Duration
	here, there transport.PacketCounts // the counters of both ends at the last probe
}

// probeAll probes all targets at once, and omits those that show no sign of life.
func (p *prober) probeAll(ctx context.Context, padding int) map[sharding.NodeID]health.Probe {
	wait.For(ctx, rand.N(health.SampleInterval-probeTimeout)) // a periodic load must not make a queue look steady
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	targets := p.cfg.Peers.ProbeTargets()
	links := make(map[sharding.NodeID]*link)
	for _, id := range targets {
		links[id] = p.links[id]
		if links[id] == nil {
			links[id] = new(link)
		}
	}
	p.links = links
	results, alive := make([]health.Probe, len(targets)), make([]bool, len(targets))
	wait.Each(slices.All(targets), func(i int, id sharding.NodeID) { results[i], alive[i] = p.probe(ctx, id, padding) })
	probes := make(map[sharding.NodeID]health.Probe)
	for i, id := range targets {
		if alive[i] {
			probes[id] = results[i]
		}
	}
	return probes
}

// probe makes an empty call, and then a padded one. A timeout counts as a measurement if other data
// arrives from the peer meanwhile: the link is then congested, not cut.
func (p *prober) probe(ctx context.Context, id sharding.NodeID, padding int) (result health.Probe, alive bool) {
	l, here := p.links[id], p.cfg.Network.PacketsWith(string(id))
	result.Out = increase(l.here, here)
	l.here = here
	began := time.Now()
	there, err := p.call(ctx, id, 0)
	result.RoundTrip = time.Since(began)
	if err == nil {
		result.In = increase(l.there, there)
		l.there = there
		l.roundTrips = append(l.roundTrips[max(0, len(l.roundTrips)+1-keptRoundTrips):], result.RoundTrip)
		if p.cfg.Peers.Health().Nodes[id].Slow.Cause != health.Network { // a full queue can be steady for a while, too
			l.forgetShorterRoute()
		}
	}
	if len(l.roundTrips) > 0 {
		result.Shortest = slices.Min(l.roundTrips)
	}
	if err != nil {
		return result, ctx.Err() != nil && p.cfg.Network.PacketsWith(string(id)).Received > here.Received
	}
	if padding > 0 {
		result.Transfer, err = p.transfer(ctx, id, padding, result.Shortest)
	}
	p.learnDistance(ctx, id)
	return result, err == nil || ctx.Err() != nil
}

// forgetShorterRoute drops the earlier round trips if the recent ones are steady, and clearly longer. It ignores those of
// learnDistance, which follow each other too closely to show whether they vary.
func (l *link) forgetShorterRoute() {
	if len(l.roundTrips) < minRoundTrips+steadyRoundTrips {
		return
	}
	recent := l.roundTrips[len(l.roundTrips)-steadyRoundTrips:]
	shortest, steady := distance.Of(slices.Clone(recent))
	if steady && shortest >= slices.Min(l.roundTrips)+health.MinDelay/2 {
		l.roundTrips = recent
	}
}

// learnDistance measures more round trips of a new route. On busy nodes, the shortest of only a few
// would overstate the distance.
func (p *prober) learnDistance(ctx context.Context, id sharding.NodeID) {
	for i, l := 0, p.links[id]; i < extraRoundTrips && len(l.roundTrips) < minRoundTrips; i++ {
		began := time.Now()
		if _, err := p.call(ctx, id, 0); err != nil {
			return
		}
		l.roundTrips = append(l.roundTrips, time.Since(began))
	}
}

// transfer times a padded call. It repeats a slow one, because a busy node delays some calls, but a
// thin link delays all. A slow peer that has clearly not recovered is spared the repeat.
func (p *prober) transfer(ctx context.Context, id sharding.NodeID, padding int, roundTrip time.Duration) (time.Duration, error) {
	began := time.Now()
	if _, err := p.call(ctx, id, padding); err != nil {
		return probeTimeout, err
	}
	first := time.Since(began)
	if first < roundTrip+health.MinDelay/2 || first > 4*health.MinDelay && p.cfg.Peers.Health().Nodes[id].IsSlow() {
		return first, nil
	}
	if _, err := p.call(ctx, id, padding); err != nil {
		return first, err
	}
	return min(first, time.Since(began)-first), nil
}

// increase returns the packets between two readings, or none if the first is missing or a
// connection has taken its counts with it.
func increase(before, after transport.PacketCounts) health.Packets {
	if before.Sent == 0 || after.Sent < before.Sent {
		return health.Packets{}
	}
	return health.Packets{Sent: after.Sent - before.Sent, Lost: max(0, after.Lost-before.Lost)}
}

// call returns the peer's counts of the packets that it has sent to this node.
func (p *prober) call(ctx context.Context, id sharding.NodeID, padding int) (transport.PacketCounts, error) {
	request := codec.AppendBytes([]byte{peer.WireVersion}, make([]byte, padding))
	answer, err := p.cfg.Peers.Call(ctx, id, peer.MethodProbe, request)
	if err != nil {
		return transport.PacketCounts{}, err
	}
	d := peer.NewDecoder(answer)
	counts := transport.PacketCounts{Sent: int64(d.U64()), Lost: int64(d.U64())}
	d.Bytes()
	return counts, d.Finish()
}

// ServeProbe answers peer.MethodProbe, given the counts of the packets exchanged with the caller:
//
//	request: version u8 · padding bytes
//	answer:  version u8 · sent u64 · lost u64 · the same padding
func ServeProbe(request []byte, counts transport.PacketCounts) ([]byte, error) {
	d := peer.NewDecoder(request)
	padding := d.Bytes()
	if err := d.Finish(); err != nil {
		return nil, err
	}
	answer := binary.BigEndian.AppendUint64([]byte{peer.WireVersion}, uint64(counts.Sent))
	answer = binary.BigEndian.AppendUint64(answer, uint64(counts.Lost))
	return codec.AppendBytes(answer, padding), nil
}

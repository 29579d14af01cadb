package vitals

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// fakeNode is the node that a monitor measures.
type fakeNode struct {
	root    fs.FS
	view    health.View
	targets []sharding.NodeID
	sync    func() error
	packets func(node string) transport.PacketCounts
	call    func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error)
	report  *health.Report // the last one that was sent

	began    time.Time
	traffic  float64                    // bytes per second
	waiting  time.Duration              // how long entries wait for the network in each sample
	applying map[sharding.Shard]float64 // the share of the time that each shard takes
}

func (n *fakeNode) Stats() transport.Stats {
	return transport.Stats{BytesOut: uint64(n.traffic * time.Since(n.began).Seconds())}
}

func (n *fakeNode) Applying() map[sharding.Shard]time.Duration {
	times := make(map[sharding.Shard]time.Duration)
	for s, share := range n.applying {
		times[s] = time.Hour + time.Duration(share*float64(time.Since(n.began))) // only the increase counts
	}
	return times
}

func (n *fakeNode) Sync() error                                    { return n.sync() }
func (n *fakeNode) Health() health.View                            { return n.view }
func (n *fakeNode) ProbeTargets() []sharding.NodeID                { return n.targets }
func (n *fakeNode) PacketsWith(node string) transport.PacketCounts { return n.packets(node) }
func (n *fakeNode) TakeNetworkWait() time.Duration                 { return n.waiting }
func (n *fakeNode) SendReport(_ context.Context, r *health.Report) { n.report = r }

func (n *fakeNode) Call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	return n.call(ctx, node, method, request)
}

// measure runs a monitor for ten seconds of virtual time, and returns the last report that it sent.
func measure(t *testing.T, edit func(context.Context, *Monitor, *fakeNode)) (last *health.Report) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second-time.Millisecond)
		defer cancel()
		node := &fakeNode{root: fstest.MapFS{}, sync: func() error { return nil }, began: time.Now()}
		var m Monitor
		edit(ctx, &m, node)
		m.Run(ctx, Config{
			Budget: new(background.Budget), Disk: node, Peers: node, Network: node, Controller: node, Replicas: node, Entries: node,
			Root: node.root, Logger: slog.New(slog.DiscardHandler),
		})
		last = node.report
	})
	return last
}

func TestDisksAreJudgedByTheirFastestSyncs(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		journal, want time.Duration
		probes        []time.Duration
	}{
		"idle and slow":       {probes: []time.Duration{100 * ms}, want: 100 * ms},
		"behind other writes": {probes: []time.Duration{100 * ms, ms}, want: ms},
		"large records":       {journal: 90 * ms, probes: []time.Duration{ms}, want: ms},
		"no probe needed":     {journal: 2 * ms, probes: []time.Duration{ms}, want: 2 * ms},
		"hanging":             {probes: []time.Duration{time.Hour}, want: 5 * time.Second},
	} {
		r := measure(t, func(ctx context.Context, m *Monitor, n *fakeNode) {
			calls := 0
			n.sync = func() error {
				wait.For(ctx, c.probes[calls%len(c.probes)])
				calls++
				return nil
			}
			go func() {
				for c.journal > 0 && wait.For(ctx, c.journal) {
					m.Synced(c.journal)
				}
			}()
		})
		if r.Disk.Low != c.want.Seconds() {
			t.Errorf("%s: got %v s, want %v", name, r.Disk.Low, c.want)
		}
	}
}

func TestBacklogsMeanCongestion(t *testing.T) {
	for name, c := range map[string]struct {
		traffic float64
		waiting time.Duration
		want    bool
	}{
		"a full link":      {100e6, 900 * time.Millisecond, true},
		"a link with room": {100e6, 0, false},
		"short bursts":     {100e6, 300 * time.Millisecond, false},
		"a faulty link":    {1e3, time.Second, false},
	} {
		var monitor *Monitor
		r := measure(t, func(_ context.Context, m *Monitor, n *fakeNode) {
			monitor, n.traffic, n.waiting = m, c.traffic, c.waiting
		})
		if got := monitor.Congested(); got != c.want {
			t.Errorf("%s: congested is %v, want %v; the report: %+v", name, got, c.want, r)
		}
	}
}

func TestShardsThatKeepApplyingAreSaturated(t *testing.T) {
	r := measure(t, func(_ context.Context, _ *Monitor, n *fakeNode) {
		n.applying = map[sharding.Shard]float64{1: 0.9, 2: 0.3, 3: 0.6}
	})
	if want := []sharding.Shard{1, 3}; !slices.Equal(r.Saturated, want) || !r.Leads {
		t.Errorf("got %+v, want a leader whose shards %v are saturated", r, want)
	}
	if r := measure(t, func(context.Context, *Monitor, *fakeNode) {}); r.Leads || len(r.Saturated) > 0 {
		t.Errorf("got %+v from a follower", r)
	}
}

func TestOnlyALongPauseIsLogged(t *testing.T) {
	var m Monitor
	var out strings.Builder
	log, due := slog.New(slog.NewTextHandler(&out, nil)), time.Now()
	for _, pause := range []time.Duration{0, 900 * time.Millisecond, 4 * time.Second, 0} {
		due = m.noteTick(due, due.Add(pause), log)
	}
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"the process did not run" for=4s`) {
		t.Errorf("got %q, want one line about 4 s", got)
	}
}

func TestProbesTellLinksApart(t *testing.T) {
	var received atomic.Int64
	r := measure(t, func(_ context.Context, _ *Monitor, n *fakeNode) {
		began := time.Now()
		n.targets = []sharding.NodeID{"thin", "lossy", "distant", "congested", "cut"}
		n.packets = func(node string) (c transport.PacketCounts) {
			if node == "congested" {
				c.Received = received.Add(1)
			}
			return c
		}
		n.call = func(ctx context.Context, node sharding.NodeID, _ byte, request []byte) ([]byte, error) {
			counts, took := transport.PacketCounts{Sent: time.Since(began).Truncate(time.Second).Milliseconds()}, time.Hour
			switch node {
			case "thin":
				took = time.Duration(len(request)) * time.Microsecond
			case "lossy":
				counts.Lost, took = counts.Sent/20, 0
			case "distant":
				took = 100 * time.Millisecond
			}
			if !wait.For(ctx, took) {
				return nil, ctx.Err()
			}
			return ServeProbe(request, counts)
		}
	})
	_, hasCut := r.Links["cut"]
	if l := r.Links; hasCut || l["thin"].Delay.Low < 0.065 || l["lossy"].Loss.Low != 0.05 ||
		l["distant"] != (health.Link{Took: 0.1, Distance: 0.1}) || l["congested"].Delay.Low != probeTimeout.Seconds() {
		t.Errorf("got %+v", l)
	}
}

func TestATruncatedProbeIsRefused(t *testing.T) {
	if _, err := ServeProbe([]byte{1, 9, 0}, transport.PacketCounts{}); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("got %v, want ErrMalformed", err)
	}
}

func TestALongerRouteReplacesTheKnownDistance(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		roundTrips []time.Duration // repeated, after a minute at 1 ms
		slow       bool
		want       time.Duration
	}{
		"a longer route":           {roundTrips: []time.Duration{70 * ms, 85 * ms, 78 * ms}, want: 70 * ms},
		"a queue":                  {roundTrips: []time.Duration{70 * ms, 150 * ms, 110 * ms}, want: ms},
		"longer than any route":    {roundTrips: []time.Duration{400 * ms}, want: ms},
		"the queue of a slow node": {roundTrips: []time.Duration{70 * ms}, slow: true, want: ms},
		"a somewhat busier peer":   {roundTrips: []time.Duration{5 * ms}, want: ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			roundTrips, calls := []time.Duration{ms}, 0
			var view health.View
			if c.slow {
				view = view.With("n2", health.Node{Slow: health.Slowness{Cause: health.Network}})
			}
			node := &fakeNode{
				view: view, targets: []sharding.NodeID{"n2"},
				packets: func(string) transport.PacketCounts { return transport.PacketCounts{} },
				call: func(_ context.Context, _ sharding.NodeID, _ byte, request []byte) ([]byte, error) {
					calls++
					time.Sleep(roundTrips[calls%len(roundTrips)])
					return ServeProbe(request, transport.PacketCounts{})
				},
			}
			p := prober{cfg: Config{Peers: node, Network: node}}
			for range 60 {
				p.probeAll(t.Context(), 0)
			}
			roundTrips = c.roundTrips
			for range steadyRoundTrips - 1 {
				p.probeAll(t.Context(), 0)
			}
			if got := p.probeAll(t.Context(), 0)["n2"].Shortest; got != c.want {
				t.Errorf("%s: the distance is %v, want %v", name, got, c.want)
			}
		})
	}
}

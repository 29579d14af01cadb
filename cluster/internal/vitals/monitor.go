package vitals

import (
	"context"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Config is what a Monitor needs from its node.
type Config struct {
	Disk       disk
	Peers      peers
	Network    network
	Controller controller
	Replicas   replicas
	Entries    entries
	Budget     *background.Budget // learns the node's cores, and how late its timer is
	Root       fs.FS              // the root of the file system, for the CPU quota
	Logger     *slog.Logger
}

type disk interface {
	// Sync writes a little to the disk, durably.
	Sync() error
}

type peers interface {
	Health() health.View
	ProbeTargets() []sharding.NodeID
	Call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error)
}

type network interface {
	PacketsWith(node string) transport.PacketCounts
	Stats() transport.Stats
}

type replicas interface {
	// Applying returns the time that each data shard has spent on applying so far, if this node leads it.
	Applying() map[sharding.Shard]time.Duration
}

type entries interface {
	// TakeNetworkWait returns for how long entries have waited for this node's network since the last call.
	TakeNetworkWait() time.Duration
}

type controller interface {
	// SendReport takes a report to the leader of the meta group.
	SendReport(context.Context, *health.Report)
}

// Monitor measures a node. The zero value is ready to run.
type Monitor struct {
	lateness  mean // the timer's delays since the last sample
	disk      diskProbe
	report    atomic.Pointer[health.Report]
	congested atomic.Bool
}

// Congested reports whether the node's network cannot carry the entries of all the shards that it should lead.
func (m *Monitor) Congested() bool { return m.congested.Load() }

// Report returns the newest report, or nil during the first seconds.
func (m *Monitor) Report() *health.Report { return m.report.Load() }

// Synced records how long a write to the journal took.
func (m *Monitor) Synced(took time.Duration) { m.disk.journal.add(took) }

// Run takes samples until ctx ends. Tests do not scale their interval: a busy machine stalls a
// process for just as long at any scale.
func (m *Monitor) Run(ctx context.Context, cfg Config) {
	var all sync.WaitGroup
	defer all.Wait()
	quota := &cpuQuota{root: cfg.Root, logger: cfg.Logger}
	all.Go(func() { m.watchTimer(ctx, cfg, quota) })
	all.Go(func() { m.disk.run(ctx, cfg.Disk) })
	reported := wait.NewFlag()
	all.Go(func() { m.sendReports(ctx, reported, cfg.Controller) })
	var (
		window     health.Window
		padding    health.Padding
		congestion health.Congestion
		sample     health.Sample
	)
	links, before := prober{cfg: cfg}, readUsage(cfg)
	for range wait.Every(ctx, health.SampleInterval) {
		now := readUsage(cfg)
		lateness, fired := m.lateness.take()
		if !fired || now.at.Sub(before.at) < health.SampleInterval/4 { // ticks bunch up after a pause
			continue
		}
		bytes := padding.Next(sample, cfg.Peers.Health())
		sample = health.Sample{Processor: lateness, Disk: m.disk.delay(), Work: now.since(before)}
		sample.Work.MaxCores = quota.maxCores()
		if waited := cfg.Entries.TakeNetworkWait(); m.Report().MayBeCongested() {
			sample.Backlog = min(1, waited.Seconds()/now.at.Sub(before.at).Seconds())
		}
		sample.Applying = now.applyingSince(before)
		sample.Probes = links.probeAll(ctx, bytes)
		before = now
		if r := window.Add(sample); r != nil {
			m.report.Store(r)
			reported.Raise()
			m.setCongested(congestion.Observe(r), cfg.Logger)
		}
	}
}

func (m *Monitor) setCongested(congested bool, log *slog.Logger) {
	switch was := m.congested.Swap(congested); {
	case congested && !was:
		log.Info("the network limits replication, so other nodes will lead some of this node's shards")
	case was && !congested:
		log.Info("the network no longer limits replication")
	}
}

// sendReports sends one report at a time, and skips those that a congested link has made outdated.
func (m *Monitor) sendReports(ctx context.Context, reported wait.Flag, to controller) {
	for {
		select {
		case <-reported:
			to.SendReport(ctx, m.Report())
		case <-ctx.Done():
			return
		}
	}
}

// timerInterval is in the golden ratio to the 100 ms in which Linux throttles containers, so that a
// few ticks cover all phases of that period evenly.
const timerInterval = 61800 * time.Microsecond

// minLoggedPause is the shortest pause that is logged. Other nodes elect new leaders after about twice that long.
const minLoggedPause = time.Second

// watchTimer measures how long the process takes to react to an event. Ticks that it has missed
// count too, as requests would that arrived at those times.
func (m *Monitor) watchTimer(ctx context.Context, cfg Config, quota *cpuQuota) {
	var cores availableCores
	for due := time.Now().Add(timerInterval); wait.For(ctx, time.Until(due)); {
		now := tick{at: time.Now()}
		now.processor, _ = processUsage()
		cfg.Budget.NoteTimer(now.at.Sub(due))
		cfg.Budget.SetCores(cores.add(now, now.at.Sub(due), quota.maxCores()))
		due = m.noteTick(due, now.at, cfg.Logger)
	}
}

// noteTick records a tick that has fired now, and returns when the next is due.
func (m *Monitor) noteTick(due, now time.Time, log *slog.Logger) time.Time {
	if pause := now.Sub(due); pause >= minLoggedPause { // calls that waited in the kernel meanwhile don't look slow
		log.Warn("the process did not run", "for", pause.Round(time.Millisecond), "check", "CPU limits, swapping, and pauses of the machine")
	}
	for ; !due.After(now); due = due.Add(timerInterval) {
		m.lateness.add(now.Sub(due))
	}
	return due
}

// mean averages durations. It is safe for concurrent use.
type mean struct {
	mu    sync.Mutex
	sum   time.Duration
	count int
}

func (m *mean) add(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum += d
	m.count++
}

// take returns the mean of the durations since the last call, and whether there were any.
func (m *mean) take() (time.Duration, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sum, count := m.sum, m.count
	m.sum, m.count = 0, 0
	return sum / time.Duration(max(count, 1)), count > 0
}

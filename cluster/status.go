package cluster

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Status returns the node's status. Measures of resource usage that the system does not report are 0.
func (n *Node) Status() coordinator.NodeStatus {
	s := n.briefStatus()
	journal := n.logs.Stats()
	s.JournalBytes, s.JournalLive = uint64(journal.Journal), uint64(journal.Live)
	store := n.store.Stats()
	s.StoreBytes, s.ExpiryAge = store.DiskBytes, int64(store.ExpiryAge.Seconds())
	recent := n.recent.since(cacheReads{store.ValueHits, store.ValueMisses})
	s.Cache = coordinator.CacheStatus{
		Bytes: store.ValueBytes, Limit: store.ValueLimit, Pairs: store.ValuePairs, RecentHits: recent.hits, RecentMisses: recent.misses,
		Shortfall: uint64(n.store.CacheReport().MissingBytes),
	}
	n.sizes.fill(s.Shards, n.measureShards)
	s.HeldBack = len(n.traffic.storage.HeldBack())
	s.MemoryBytes, s.MemoryLimit = residentBytes(), uint64(n.cfg.Memory)
	s.Goroutines = runtime.NumGoroutine()
	s.OpenFiles = openFiles()
	s.Console = n.cfg.Console
	s.Time = time.Now().UTC()
	syncs := n.syncTimes()
	s.SyncSeconds = max(syncs.Pending, syncs.Last).Seconds()
	return s
}

// briefStatus returns the status without the fields that need file access.
func (n *Node) briefStatus() coordinator.NodeStatus {
	s := coordinator.NodeStatus{
		Node: n.self.Name, Version: n.cfg.Version, Storage: datadir.FormatID(n.self.Storage), Addr: n.self.Addr, Zone: n.cfg.Zone, State: "forming",
		ClusterVersion: n.controller.Version(), NewestVersion: codec.NewestVersion, AllowedVersion: n.cfg.ClusterVersion, AutoSplit: n.cfg.AutoSplit,
	}
	if f := n.dir.Founded(); f != nil {
		s.Cluster = datadir.FormatID(f.Cluster)
	}
	if m := n.peers.Map(); m != nil {
		s.State, s.Epoch = "serving", m.Epoch
		s.GossipKeyMismatches = n.gossip.KeyMismatches(m)
	}
	s.BootstrapExpect, s.Reason = n.unguardedFounders(), n.member.Rival()
	if out := n.member.Outside(); out != nil {
		s.Reason = out.Reason
		if out.Waiting {
			s.State = "waiting"
		}
	}
	if !n.controller.Migrated() {
		s.State, s.Reason = "migrating", n.migrationAdvice()
	}
	if n.leadership.Stopping() {
		s.State = "stopping"
	}
	if n.member.Yielded() != "" { // its map and shards would be taken for those of the other cluster
		s.Epoch = 0
		return s
	}
	if n.replicas.Get(sharding.Meta) != nil {
		s.Zones = n.catalog.Zones()
	}
	s.Health = n.peers.Health()
	addr := n.peers.AddrCheck()
	s.AddrPending, s.AddrProblem = addr.Pending, addr.Problem
	s.Crashes, s.JustRestarted = n.lastStart.status()
	s.Warming = n.warming()
	s.HealAfter, s.KeepSlowNodes = int64(max(n.cfg.HealAfter, 0).Seconds()), n.cfg.KeepSlowNodes
	s.MaxKeyBytes, s.MaxValueBytes = n.cfg.Limits.KeyBytes, n.cfg.Limits.ValueBytes
	s.Disk = n.disk.Status()
	s.Background = n.backgroundStatus()
	s.Repairs = n.replicas.Repairs()
	s.DiskFailing = n.replicas.DiskFailing()
	s.BackupAge = int64(n.controller.BackupAge().Seconds())
	s.Check = n.checker.Status()
	s.Certificate, s.CA = n.trans.Certificate()
	s.OverQuota = n.controller.OverQuota()
	s.Carrier = string(n.trans.Carrier())
	s.Members = n.gossip.Members()
	for i := range s.Members {
		s.Members[i].Carrier = string(n.trans.CarrierTo(string(s.Members[i].Node)))
	}
	for _, r := range n.replicas.All() {
		shard := r.Status()
		shard.NoSpace = r.Data() != nil && r.Leads() && n.disks.CheckRoom(n.room.voters(r.Shard())) != nil
		s.Shards = append(s.Shards, shard)
	}
	slices.SortFunc(s.Shards, func(a, b coordinator.ShardStatus) int { return int(a.Shard) - int(b.Shard) })
	slices.SortFunc(s.Members, func(a, b coordinator.MemberStatus) int { return strings.Compare(string(a.Node), string(b.Node)) })
	return s
}

func (n *Node) backgroundStatus() coordinator.BackgroundStatus {
	stats := n.budget.Stats()
	s := coordinator.BackgroundStatus{Limiting: stats.Limiting, Limit: stats.Limit}
	for _, t := range stats.Tasks {
		s.Tasks = append(s.Tasks, coordinator.TaskStatus{
			Name: t.Task.String(), Share: t.Share, Backlog: t.Backlog, Working: t.Worked.Seconds(), Waiting: t.Waited.Seconds(),
		})
	}
	return s
}

// residentBytes returns the resident memory of this process.
func residentBytes() uint64 {
	b, err := os.ReadFile("/proc/self/statm") // in pages: size, resident, …
	if err != nil {
		return 0
	}
	var size, resident uint64
	if _, err := fmt.Fscan(bytes.NewReader(b), &size, &resident); err != nil {
		return 0
	}
	return resident * uint64(os.Getpagesize())
}

// openFiles returns the number of this process's open file descriptors.
func openFiles() int {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0
	}
	return len(entries) - 1 // without the one that was opened to read them
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/diskspace"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// diskSim is a client of a simulated cluster, and the source of its faults.
type diskSim struct {
	*simDisks
	s           *sim.Seed
	rng         *rand.Rand
	valueBytes  int
	faultEvery  int               // the mean number of commands between faults; 0: none
	sums        map[string]uint32 // the checksums of the values that must exist
	overwritten int64             // bytes of values
	occupied    int64             // the most that another program has taken of a disk
	deleting    bool              // other programs take no more
	keys        []string          // all that were ever written
	away        *simDisk          // the node that is down or cut off, if any
}

func inSimDisks(t *testing.T, s *sim.Seed, shards int, sizes []int64, run func(x *diskSim)) {
	t.Helper()
	c := newSimDisks(t, shards, sizes)
	synctest.Test(t, func(t *testing.T) {
		c.t = t
		s.Begin()
		s.Note("%d shards on disks of %v bytes", shards, sizes)
		defer c.stop()
		for _, d := range c.nodes {
			d.start()
		}
		run(&diskSim{simDisks: c, s: s, rng: s.Source("client"), valueBytes: 32 << 10, sums: make(map[string]uint32)})
	})
}

// propose repeats a command until it is applied, or refused for lack of space.
func (x *diskSim) propose(shard sharding.Shard, command []byte) (applied bool) {
	x.t.Helper()
	if x.faultEvery > 0 && x.rng.IntN(x.faultEvery) == 0 {
		x.fault()
	}
	doubtful := false
	for began := time.Now(); time.Since(began) < simRecovery; time.Sleep(100 * time.Millisecond) {
		n, r := x.leader(shard)
		if time.Since(began) > 20*time.Second { // a replica without room may be needed for the majority
			x.heal()
		}
		if r == nil {
			continue
		}
		// A command in doubt is repeated even on a full disk, so that its outcome is known.
		if err := n.checkRoom(shard, [][]byte{command}); errors.Is(err, kv.ErrNoSpace) && !doubtful {
			return false
		} else if err != nil && !doubtful {
			continue
		}
		if proposeOnce(r, command) {
			time.Sleep(time.Duration(x.rng.IntN(20)) * time.Millisecond)
			return true
		}
		doubtful = true
	}
	x.t.Fatalf("shard %d has applied no command for %v\n%s", shard, simRecovery, x.describe())
	return false
}

func proposeOnce(r *replica.Replica, command []byte) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	wait, err := r.Propose(ctx, [][]byte{command})
	if err != nil {
		return false
	}
	results := wait(ctx)
	return len(results) == 1 && results[0].Outcome == kv.OutcomeApplied
}

func (x *diskSim) leader(shard sharding.Shard) (*Node, *replica.Replica) {
	for _, d := range x.nodes {
		if n := d.node.Load(); n != nil && !d.cut.Load() {
			if r := n.replicas.Get(shard); r != nil && r.Leads() && r.State().LeadTerm == r.State().Term {
				return n, r
			}
		}
	}
	return nil, nil
}

// write writes about 200 KiB to one shard: new keys, and sometimes old ones.
func (x *diskSim) write() (applied bool) {
	shard := sharding.Shard(1 + x.rng.IntN(len(x.m.Groups)))
	random := rand.NewChaCha8([32]byte{byte(len(x.keys)), byte(len(x.keys) >> 8), byte(len(x.keys) >> 16)})
	var pairs []kv.Pair
	for len(pairs)*x.valueBytes < 180<<10 {
		key := fmt.Sprint("k", len(x.keys))
		if len(x.keys) > 0 && x.rng.IntN(4) == 0 {
			key = x.keys[x.rng.IntN(len(x.keys))]
		} else {
			x.keys = append(x.keys, key)
		}
		if x.m.ShardOfKey(1, key) == shard {
			pairs = append(pairs, kv.Pair{Key: key, Value: make([]byte, x.valueBytes)})
			_, _ = random.Read(pairs[len(pairs)-1].Value) // never fails
		}
	}
	if !x.propose(shard, kv.AppendSet(nil, kv.Origin{}, 1, pairs)) {
		return false
	}
	for _, p := range pairs {
		if _, exists := x.sums[p.Key]; exists {
			x.overwritten += int64(len(p.Value))
		}
		x.sums[p.Key] = crc32.ChecksumIEEE(p.Value)
	}
	return true
}

// fill writes until the cluster keeps refusing.
func (x *diskSim) fill() {
	for refusals := 0; refusals < 3; {
		if x.write() {
			refusals = 0
			continue
		}
		refusals++
		time.Sleep(2 * time.Second)
	}
	x.s.Note("full with %d MiB\n%s", x.liveBytes()>>20, x.describe())
}

// fillAlmost writes until the first shard's leader has so little room that its disk stays low, even if deletions
// spare it a flush.
func (x *diskSim) fillAlmost() {
	const room = 3 << 20
	for {
		if !x.write() {
			x.t.Fatalf("a write was refused too early\n%s", x.describe())
		}
		time.Sleep(time.Second) // for the next measurement of the disk
		if n, _ := x.leader(1); n != nil && n.disk.Status().Room < room {
			return
		}
	}
}

// interruptTransfer starts a stopped node, and cuts it off while it receives a snapshot of the first shard.
func (x *diskSim) interruptTransfer(d *simDisk) {
	d.start()
	deadline := time.Now().Add(time.Minute)
	for d.node.Load().store.StagedBytes(1) < 4<<20 {
		if time.Now().After(deadline) {
			x.t.Fatalf("%s receives no snapshot\n%s", d.name, x.describe())
		}
		time.Sleep(10 * time.Millisecond)
	}
	d.cut.Store(true)
}

func (x *diskSim) liveBytes() int64 { return int64(len(x.sums) * x.valueBytes) }

// deleteEnough deletes random keys, at least until the rest fits on every disk.
func (x *diskSim) deleteEnough() {
	keys := slices.Sorted(maps.Keys(x.sums))
	x.rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	x.deleting = true
	left := (simRoom - x.occupied - simSlack) * []int64{0, 50, 100, 100}[x.rng.IntN(4)] / 100
	keys = keys[min(len(keys), int(left)/x.valueBytes):]
	for some := range slices.Chunk(keys, 1+len(keys)/8) {
		for i := range x.m.Groups {
			shard := x.m.Groups[i].Shard
			own := slices.DeleteFunc(slices.Clone(some), func(key string) bool { return x.m.ShardOfKey(1, key) != shard })
			if len(own) > 0 && !x.propose(shard, kv.AppendDelete(nil, kv.Origin{}, 1, own)) {
				x.t.Fatal("a deletion was refused")
			}
		}
		for _, key := range some {
			delete(x.sums, key)
		}
	}
	x.s.Note("%d MiB are left\n%s", x.liveBytes()>>20, x.describe())
}

// fault ends the last fault or begins another.
func (x *diskSim) fault() {
	if x.away != nil {
		x.heal()
		return
	}
	d := x.nodes[x.rng.IntN(len(x.nodes))]
	switch x.rng.IntN(5) {
	case 0:
		x.s.Note("%s stops", d.name)
		d.stop()
		x.away = d
	case 1:
		x.s.Note("%s is cut off", d.name)
		d.cut.Store(true)
		x.away = d
	case 2:
		x.s.Note("%s is killed and restarted", d.name)
		d.kill()
		d.start()
	case 3:
		x.s.Note("all nodes restart")
		for _, d := range x.nodes {
			d.stop()
			d.start()
		}
	case 4:
		x.occupy(d, 1+x.rng.Int64N(16<<20))
	}
}

// occupy gives another program up to so many bytes of a disk, once. The node has time to notice.
func (x *diskSim) occupy(d *simDisk, bytes int64) {
	file := filepath.Join(d.dir, "other")
	synctest.Wait()
	usage, err := diskspace.Of(d.dir)
	testkit.Must(x.t, err)
	if _, err := os.Stat(file); err != nil && !x.deleting {
		x.occupied = max(x.occupied, bytes)
		x.s.Note("another program takes %d of the %d free bytes of %s", bytes, usage.Free, d.name)
		testkit.Must(x.t, os.WriteFile(file, make([]byte, min(bytes, usage.Free)), 0o600))
		time.Sleep(time.Second)
	}
}

func (x *diskSim) heal() {
	if d := x.away; d != nil {
		x.s.Note("%s returns", d.name)
		x.away = nil
		if !d.cut.Swap(false) {
			d.start()
		}
	}
}

// awaitRecovery waits until all nodes have caught up and freed their space, and checks their data.
func (x *diskSim) awaitRecovery() {
	x.t.Helper()
	x.faultEvery = 0
	x.heal()
	x.await(simRecovery, func() string { return x.unrecovered(x.nodes) })
	x.await(fsm.KeepInterrupted+time.Minute, func() string { return x.unfreed(x.nodes) }) // a node with room keeps its streams
	for _, d := range x.nodes {
		for _, key := range x.keys {
			r := d.node.Load().replicas.Get(x.m.ShardOfKey(1, key))
			testkit.Must(x.t, r.Data().Get(1, []string{key}, func(_ int, p fsm.Pair) error {
				if sum, exists := x.sums[key]; exists != p.Found() || exists && sum != crc32.ChecksumIEEE(p.Value) {
					return fmt.Errorf("%s has the wrong value of %s; found: %t", d.name, key, p.Found())
				}
				return nil
			}))
		}
	}
	if x.write() {
		return
	}
	time.Sleep(time.Second) // nodes report their disks to each other once a second
	if !x.write() {
		x.t.Errorf("a write is still refused\n%s", x.describe())
	}
}

// await waits until missing returns "".
func (x *diskSim) await(limit time.Duration, missing func() string) {
	x.t.Helper()
	began := time.Now()
	for why := missing(); why != ""; why = missing() {
		if time.Since(began) > limit {
			x.t.Fatalf("after %v: %s\n%s", limit, why, x.describe())
		}
		time.Sleep(time.Second)
	}
	x.s.Note("recovered in %v", time.Since(began))
}

// unrecovered returns what one of these nodes still lacks, or "".
func (x *diskSim) unrecovered(nodes []*simDisk) string {
	for _, d := range nodes {
		n := d.node.Load()
		for i := range x.m.Groups {
			shard := x.m.Groups[i].Shard
			_, leader := x.leader(shard)
			if r := n.replicas.Get(shard); r == nil || leader == nil || r.Newcomer() || n.applied(shard) < leader.Data().Position().Index {
				return fmt.Sprintf("%s has not caught up with shard %d", d.name, shard)
			}
		}
		if s := n.disk.Status(); s.State.Full() {
			return fmt.Sprintf("the disk of %s is %s", d.name, s.State)
		}
	}
	return ""
}

// fullOfGarbage says which node is full although it stores overwritten values, or returns "".
func (x *diskSim) fullOfGarbage() string {
	for _, d := range x.nodes {
		n := d.node.Load()
		var got int64
		tables, err := filepath.Glob(filepath.Join(n.dir.Path(datadir.StoreDir), "*.sst"))
		testkit.Must(x.t, err)
		for _, table := range tables {
			if info, err := os.Stat(table); err == nil { // it may just have been removed
				got += info.Size()
			}
		}
		if maxBytes := x.liveBytes()*103/100 + 256<<10; n.disk.Status().State.Full() && got > maxBytes { // with keys, indexes and filters
			return fmt.Sprintf("the disk of %s is full, and its tables have %d bytes, want at most %d", d.name, got, maxBytes)
		}
	}
	return ""
}

// unfreed says which of these nodes still stores deleted keys, or returns "". Overwritten values may stay until a
// disk is full.
func (x *diskSim) unfreed(nodes []*simDisk) string {
	for _, d := range nodes {
		if got, maxBytes := d.node.Load().store.DiskUse().Files, x.liveBytes()+x.overwritten+simOverhead; got > maxBytes {
			return fmt.Sprintf("the store of %s has %d bytes, want at most %d", d.name, got, maxBytes)
		}
	}
	return ""
}

func (x *diskSim) describe() string {
	var text strings.Builder
	for _, d := range x.nodes {
		n := d.node.Load()
		if n == nil {
			continue
		}
		fmt.Fprintf(&text, "%s: %+v, journal %d, store %+v\n", d.name, n.disk.Status(), n.logs.Stats().Journal, n.store.DiskUse())
		for i := range x.m.Groups {
			if r := n.replicas.Get(x.m.Groups[i].Shard); r != nil {
				s := r.Status()
				fmt.Fprintf(&text, "  shard %d: %s, applied %d, newcomer %t, snapshot too large %t\n", s.Shard, s.Role, s.Applied, r.Newcomer(), r.SnapshotTooLarge())
			}
		}
	}
	return text.String()
}

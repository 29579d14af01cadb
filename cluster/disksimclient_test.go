package cluster_test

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
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// diskSim is a client of a simulated cluster, and the source of its faults.
type diskSim struct {
	c           *nodesim.Cluster
	t           *testing.T
	nodes       []*nodesim.Node
	m           *sharding.Map
	bucket      uint64
	rng         *rand.Rand
	valueBytes  int
	faultEvery  int               // the mean number of commands between faults; 0: none
	sums        map[string]uint32 // the checksums of the values that must exist
	overwritten int64             // bytes of values
	occupied    int64             // the most that another program has taken of a disk
	deleting    bool              // other programs take no more
	keys        []string          // all that were ever written
	away        *nodesim.Node     // the node that is down or cut off, if any
	reconnect   func()            // set if it is cut off

	shared map[*nodesim.Node]bool // disks on which another program has taken space
}

// inSimDisks runs a script on nodes whose disks have the given sizes.
func inSimDisks(t *testing.T, s *sim.Seed, shards int, sizes []int64, run func(x *diskSim)) {
	t.Helper()
	nodesim.Run(t, nodesim.Config{Nodes: len(sizes), Shards: shards, Stopped: true}, func(t *testing.T, c *nodesim.Cluster) {
		c.Notef("%d shards on disks of %v bytes", shards, sizes)
		for i, d := range c.Nodes() {
			d.Disk.Resize(sizes[i])
			d.SlowDown(memnet.Slowdown{Bandwidth: simBandwidth})
			d.Start()
		}
		c.Connect()
		b, err := c.Admin.EnsureBucket(t.Context(), "first", kv.BucketOptions{})
		c.Must(err)
		_, bucket := b.ID()
		run(&diskSim{
			c: c, t: t, nodes: c.Nodes(), m: c.Map(), bucket: bucket, rng: s.Source("client"), valueBytes: 32 << 10,
			sums: make(map[string]uint32), shared: make(map[*nodesim.Node]bool),
		})
	})
}

// start starts a node, and waits until it has made room and opened its shards.
func (x *diskSim) start(d *nodesim.Node) {
	d.Start()
	x.c.Await(d.Name+" has opened its shards", simRecovery, func() error {
		for _, g := range x.m.Groups {
			if r := d.Running().Replica(g.Shard); r == nil || !r.Can().Apply {
				return fmt.Errorf("shard %d is closed or passive", g.Shard)
			}
		}
		return nil
	})
}

// cutOff takes a node's network away until heal is called.
func (x *diskSim) cutOff(d *nodesim.Node) { x.away, x.reconnect = d, x.c.Unplug(d) }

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
		if err := n.CheckRoom(shard, [][]byte{command}); errors.Is(err, kv.ErrNoSpace) && !doubtful {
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

func (x *diskSim) leader(shard sharding.Shard) (*cluster.Node, *replica.Replica) {
	for _, d := range x.nodes {
		if n := d.Running(); n != nil && d != x.away {
			if r := n.Replica(shard); r != nil && r.Leads() && r.State().LeadTerm == r.State().Term {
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
		if x.m.ShardOfKey(x.bucket, key) == shard {
			pairs = append(pairs, kv.Pair{Key: key, Value: make([]byte, x.valueBytes)})
			_, _ = random.Read(pairs[len(pairs)-1].Value) // never fails
		}
	}
	if !x.propose(shard, codec.AppendSet(nil, codec.Origin{}, x.bucket, pairs)) {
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
	x.c.Notef("full with %d MiB\n%s", x.liveBytes()>>20, x.describe())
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
		if n, _ := x.leader(1); n != nil && n.Disk().Status().Room < room {
			return
		}
	}
}

// interruptTransfer starts a stopped node, and cuts it off while it receives a snapshot of the first shard.
func (x *diskSim) interruptTransfer(d *nodesim.Node) {
	d.Start()
	deadline := time.Now().Add(time.Minute)
	for d.Running().Store().StagedBytes(1) < 4<<20 {
		if time.Now().After(deadline) {
			x.t.Fatalf("%s receives no snapshot\n%s", d, x.describe())
		}
		time.Sleep(10 * time.Millisecond)
	}
	x.c.Unplug(d)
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
			own := slices.DeleteFunc(slices.Clone(some), func(key string) bool { return x.m.ShardOfKey(x.bucket, key) != shard })
			if len(own) > 0 && !x.propose(shard, codec.AppendDelete(nil, codec.Origin{}, x.bucket, own)) {
				x.t.Fatal("a deletion was refused")
			}
		}
		for _, key := range some {
			delete(x.sums, key)
		}
	}
	x.c.Notef("%d MiB are left\n%s", x.liveBytes()>>20, x.describe())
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
		d.Stop()
		x.away = d
	case 1:
		x.cutOff(d)
	case 2:
		d.Kill()
		x.start(d)
	case 3:
		for _, d := range x.nodes {
			d.Stop()
			x.start(d)
		}
	case 4:
		x.occupy(d, 1+x.rng.Int64N(16<<20))
	}
}

// occupy gives another program up to so many bytes of a disk, once. The node has time to notice.
func (x *diskSim) occupy(d *nodesim.Node, bytes int64) {
	if !x.shared[d] && !x.deleting {
		x.shared[d] = true
		x.occupied = max(x.occupied, bytes)
		d.Disk.Occupy(bytes)
		time.Sleep(time.Second)
	}
}

// squeeze leaves a stopped node no reserve, and only so many free bytes.
func (x *diskSim) squeeze(d *nodesim.Node, free int64) {
	testkit.Must(x.t, os.RemoveAll(filepath.Join(d.Disk.Dir(), datadir.ReserveFile)))
	d.Disk.Occupy(d.Disk.Free() - free)
}

func (x *diskSim) heal() {
	if x.reconnect != nil {
		x.reconnect()
	} else if x.away != nil {
		x.start(x.away)
	}
	x.away, x.reconnect = nil, nil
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
			r := d.Running().Replica(x.m.ShardOfKey(x.bucket, key))
			testkit.Must(x.t, r.Data().Get(x.bucket, []string{key}, func(_ int, p fsm.Pair) error {
				if sum, exists := x.sums[key]; exists != p.Found() || exists && sum != crc32.ChecksumIEEE(p.Value) {
					return fmt.Errorf("%s has the wrong value of %s; found: %t", d, key, p.Found())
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
	x.c.Notef("recovered in %v", time.Since(began))
}

// unrecovered returns what one of these nodes still lacks, or "".
func (x *diskSim) unrecovered(nodes []*nodesim.Node) string {
	for _, d := range nodes {
		n := d.Running()
		for i := range x.m.Groups {
			shard := x.m.Groups[i].Shard
			_, leader := x.leader(shard)
			if r := n.Replica(shard); r == nil || leader == nil || !r.Can().Vote || r.Data().Position().Index < leader.Data().Position().Index {
				return fmt.Sprintf("%s has not caught up with shard %d", d, shard)
			}
		}
		if s := n.Disk().Status(); s.State.Full() {
			return fmt.Sprintf("the disk of %s is %s", d, s.State)
		}
	}
	return ""
}

// fullOfGarbage says which node is full although it stores overwritten values, or returns "".
func (x *diskSim) fullOfGarbage() string {
	const pairOverhead, tablesOverhead = 150, 256 << 10 // keys, block headers, indexes and filters
	maxBytes := x.liveBytes() + int64(len(x.sums))*pairOverhead + tablesOverhead
	for _, d := range x.nodes {
		n := d.Running()
		var got int64
		tables, err := filepath.Glob(filepath.Join(d.Disk.Dir(), datadir.StoreDir, "*.sst"))
		testkit.Must(x.t, err)
		for _, table := range tables {
			if info, err := os.Stat(table); err == nil { // it may just have been removed
				got += info.Size()
			}
		}
		if n.Disk().Status().State.Full() && got > maxBytes {
			return fmt.Sprintf("the disk of %s is full, and its tables have %d bytes, want at most %d", d, got, maxBytes)
		}
	}
	return ""
}

// unfreed says which of these nodes still stores deleted keys, or returns "". Overwritten values may stay until a
// disk is full.
func (x *diskSim) unfreed(nodes []*nodesim.Node) string {
	for _, d := range nodes {
		if got, maxBytes := d.Running().Store().DiskUse().Files, x.liveBytes()+x.overwritten+simOverhead; got > maxBytes {
			return fmt.Sprintf("the store of %s has %d bytes, want at most %d", d, got, maxBytes)
		}
	}
	return ""
}

func (x *diskSim) describe() string {
	var text strings.Builder
	for _, d := range x.nodes {
		n := d.Running()
		if n == nil {
			continue
		}
		fmt.Fprintf(&text, "%s: %+v, %+v, store %+v\n", d, n.Disk().Status(), n.DiskUse(), n.Store().DiskUse())
		for i := range x.m.Groups {
			if r := n.Replica(x.m.Groups[i].Shard); r != nil {
				s := r.Status()
				fmt.Fprintf(&text, "  shard %d: %s, applied %d, joining %t, snapshot too large %t\n", s.Shard, s.Role, s.Applied, !r.Can().Vote, r.SnapshotTooLarge())
			}
		}
	}
	return text.String()
}

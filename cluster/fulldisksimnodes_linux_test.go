package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/audit"
	"github.com/manykv/manykv/cluster/internal/controller"
	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/leadership"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/signal"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/testcluster"
	"github.com/manykv/manykv/internal/timescale"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
	"github.com/manykv/manykv/transport/raftnet"
)

// simDisks is a cluster in virtual time whose nodes have small file systems in memory. Their journals, stores, reserves,
// Raft groups and leadership transfers are real, and so is all that a Node does about its disk. The network is
// simulated, and the map never changes.
type simDisks struct {
	t     *testing.T
	first *datadir.Founding
	m     *sharding.Map
	nodes []*simDisk
	busy  sync.WaitGroup // goroutines that deliver snapshots
}

// simDisk is a file system, and the process that uses it.
type simDisk struct {
	c    *simDisks
	name sharding.NodeID
	dir  string
	log  *testcluster.Log
	node atomic.Pointer[Node] // nil while no process runs
	cut  atomic.Bool          // the node has no network
}

// simBulkRate is how many bytes of a snapshot arrive in a second, so that other events can happen meanwhile.
const simBulkRate = 8 << 20

func newSimDisks(t *testing.T, shards int, sizes []int64) *simDisks {
	c := &simDisks{t: t, first: &datadir.Founding{Cluster: 1, Shards: shards, Replicas: len(sizes)}}
	scale := timescale.Set(timescale.Production) // waiting costs nothing in virtual time
	t.Cleanup(func() { timescale.Set(scale) })
	var logs []*testcluster.Log
	t.Cleanup(func() { testcluster.ShowLogsIfFailed(t, logs...) })
	for i, size := range sizes {
		d := &simDisk{c: c, name: sharding.NodeID(fmt.Sprint("n", i+1)), dir: mountSmall(t, size)}
		d.log = testcluster.NewLog(string(d.name))
		logs = append(logs, d.log)
		dir, err := datadir.Open(filepath.Join(d.dir, "data"), d.name)
		testkit.Must(t, err)
		c.first.Nodes = append(c.first.Nodes, sharding.Node{ID: d.name, Storage: dir.Identity().Storage, Addr: string(d.name) + ":1"})
		testkit.Must(t, dir.Close())
		c.nodes = append(c.nodes, d)
	}
	var err error
	c.m, err = c.first.FirstMap()
	testkit.Must(t, err)
	return c
}

func (c *simDisks) stop() {
	for _, d := range c.nodes {
		d.stop()
	}
	c.busy.Wait()
}

// start is Open without the transport, gossip and the controller.
func (d *simDisk) start() {
	t := d.c.t
	t.Helper()
	explicit := Config{
		DataDir: filepath.Join(d.dir, "data"), Listen: "127.0.0.1:1", DiskReserveBytes: MinDiskReserveBytes, Memory: 256 << 20,
		Logger: testcluster.NewLogger(d.log),
	}
	cfg, err := explicit.withDefaults()
	testkit.Must(t, err)
	cfg.Logger = slog.New(fatalLog{cfg.Logger.Handler(), t, d.log})
	n := &Node{cfg: cfg, explicit: explicit, broken: signal.NewFlag(), writes: memory.Budget{MaxBytes: cfg.RequestBytes}}
	n.controller = new(controller.Controller) // it never runs, and so knows no buckets for warnings
	n.self.Name = d.name
	n.audit = audit.New(n.Name, cfg.Logger)
	n.meter, n.collectors = newMeter()
	n.ctx, n.stop = context.WithCancelCause(context.Background())
	if err := errors.Join(n.openStores(), d.build(n)); err != nil {
		t.Fatalf("%s does not start: %v", d.name, err)
	}
	d.node.Store(n)
	n.keepDisk()
	testkit.Must(t, n.recovery.begin())
	testkit.Must(t, n.replicas.OpenPlaced(d.c.m))
	n.background(n.replicas.Sweep, func(ctx context.Context) {
		for range wait.Every(ctx, controlTick) {
			if err := n.maintain(); err != nil && ctx.Err() == nil {
				t.Errorf("%s: %v", d.name, err)
			}
		}
	})
}

// fatalLog ends the test program when a node stops. Its goroutines might spin, and virtual time would stand still.
type fatalLog struct {
	slog.Handler
	t   *testing.T
	log *testcluster.Log
}

func (l fatalLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "the node stops" {
		var why []slog.Attr
		r.Attrs(func(a slog.Attr) bool { why = append(why, a); return true })
		panic(fmt.Sprintf("%s: a node stops: %v\n%s", l.t.Name(), why, l.log.Excerpt()))
	}
	return l.Handler.Handle(ctx, r)
}

func (d *simDisk) build(n *Node) (err error) {
	if n.catalog == nil {
		return nil // openStores has failed
	}
	n.coord, err = coordinator.New(coordinator.Config{
		Call: d.call, FetchMap: func(context.Context, uint64) (*sharding.Map, error) { return d.c.m, nil },
	})
	if err != nil {
		return err
	}
	n.self.Addr = string(d.name) + ":1"
	n.peers = peer.New(peer.Config{
		Self: n.self, Call: d.call, Connected: d.Alive, Hints: d, Coordinator: n.coord,
		Serve: func(ctx context.Context, method byte, request []byte) ([]byte, error) {
			return d.call(ctx, d.name, method, request)
		},
	})
	n.peers.UseMap(d.c.m)
	n.disks = n.newDisks()
	n.disks.Alive = d.Alive
	n.confirm = readindex.New(n.self.Server, readindex.AskPeers(n.peers))
	n.replicas, err = replica.NewSet(replica.Config{
		Catalogue: n.catalog, Store: n.store, Logs: n.logs, Votes: n.votes, JournalBytes: n.cfg.JournalBytes, Writes: &n.writes, Free: n.freeDisk,
		Net: raftnet.Config{
			Self: raft.ServerAddress(n.self.Server), Sender: d, DialBulk: d.dialBulk,
			Refuses: func(shard uint32) error { return n.paused(sharding.Shard(shard)) },
		},
		Peers: n.peers, Confirmer: n.confirm, Founded: func() *datadir.Founding { return d.c.first }, MetaApplied: func() {},
		FormatVersion: func() int { return kv.NewestVersion }, Supports: func(int) error { return nil }, Fatal: n.failDisk, Logger: n.cfg.Logger,
	})
	if err != nil {
		return err
	}
	n.closers = append(n.closers, withoutError(n.confirm.Close), n.replicas.Close)
	n.leadership = leadership.New(leadership.Config{
		Replicas: n.replicas, Peers: n.peers, Members: d, Logger: n.cfg.Logger, Exhausted: n.disks.Exhausted, Paused: n.paused,
	})
	return nil
}

// stop ends the process, if there is one.
func (d *simDisk) stop() {
	if n := d.node.Swap(nil); n != nil {
		n.stop(errClosed)
		n.control.Wait()
		if err := n.closeAll(); err != nil {
			d.c.t.Errorf("%s: %v", d.name, err)
		}
	}
}

// kill ends the process and keeps its files as they are now, without what it would flush when it stops.
func (d *simDisk) kill() {
	t := d.c.t
	d.cut.Store(true)
	defer d.cut.Store(false)
	data, saved := filepath.Join(d.dir, "data"), t.TempDir()
	synctest.Wait() // nothing is being written now
	testkit.Must(t, os.CopyFS(saved, os.DirFS(data)))
	d.stop()
	testkit.Must(t, errors.Join(os.RemoveAll(data), os.CopyFS(data, os.DirFS(saved)), os.RemoveAll(saved)))
}

// reach returns a node for a message, or nil if none arrives there.
func (d *simDisk) reach(to sharding.NodeID) *Node {
	for _, other := range d.c.nodes {
		if other.name == to && d.node.Load() != nil && (other == d || !d.cut.Load() && !other.cut.Load()) {
			return other.node.Load()
		}
	}
	return nil
}

var errUnreachable = errors.New("no network")

func (d *simDisk) Alive(id sharding.NodeID) bool              { return d.reach(id) != nil }
func (d *simDisk) Addr(id sharding.NodeID) (string, bool)     { return string(id) + ":1", d.Alive(id) }
func (d *simDisk) MapEpoch(id sharding.NodeID) (uint64, bool) { return d.c.m.Epoch, d.Alive(id) }

func (d *simDisk) identity() certs.Identity {
	return certs.Identity{Role: certs.RoleNode, Name: string(d.name)}
}

func (d *simDisk) Send(to string, _ transport.Queue, msg []byte) error {
	if other := d.reach(sharding.NodeID(to)); other != nil {
		other.replicas.Net.Receive(d.identity(), msg)
	}
	return nil
}

func (d *simDisk) call(ctx context.Context, to sharding.NodeID, method byte, request []byte) ([]byte, error) {
	other := d.reach(to)
	switch {
	case other == nil:
		return nil, errUnreachable
	case method == peer.MethodHello:
		return nil, nil
	case method == peer.MethodConfirm, method == peer.MethodLease:
		return readindex.ServeTermChecks(other.self.Server, method, request, other.replicas.CheckTerm)
	case method == wire.MethodStatus:
		var s coordinator.NodeStatus
		for _, r := range other.replicas.All() {
			s.Shards = append(s.Shards, r.Status())
		}
		other.shardSizes(s.Shards)
		return json.Marshal(s)
	}
	return other.servePeer(ctx, d.name, method, request)
}

func (d *simDisk) dialBulk(_ context.Context, to string) (net.Conn, error) {
	other := d.reach(sharding.NodeID(to))
	if other == nil {
		return nil, errUnreachable
	}
	near, far := net.Pipe()
	d.c.busy.Go(func() {
		conn := &simBulk{Conn: far, busy: &d.c.busy, connected: func() bool { return d.reach(sharding.NodeID(to)) == other }}
		other.replicas.Net.ReceiveBulk(d.identity(), conn)
		_ = conn.Close()
	})
	return near, nil
}

// simBulk is the receiving end of a snapshot's connection. Like a socket, it takes an answer while the other
// side is still sending, and it discards what arrives after that.
type simBulk struct {
	net.Conn
	busy      *sync.WaitGroup
	connected func() bool
	unsent    sync.WaitGroup
	closing   sync.Once
}

func (b *simBulk) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	time.Sleep(time.Second * time.Duration(n) / simBulkRate)
	if !b.connected() {
		return 0, errors.Join(errUnreachable, b.Conn.Close())
	}
	return n, err
}

func (b *simBulk) Write(p []byte) (int, error) {
	p = bytes.Clone(p)
	b.unsent.Go(func() { _, _ = b.Conn.Write(p) })
	return len(p), nil
}

func (b *simBulk) Close() error {
	b.closing.Do(func() {
		_ = b.SetReadDeadline(time.Now()) // ends a Read in progress
		b.busy.Go(func() {
			time.Sleep(time.Millisecond)
			_ = b.SetReadDeadline(time.Time{})
			_, _ = io.Copy(io.Discard, b.Conn)
		})
		b.busy.Go(func() {
			b.unsent.Wait()
			_ = b.Conn.Close()
		})
	})
	return nil
}

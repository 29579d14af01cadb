package replica

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/host/uptime"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/raftnet"
)

// fakePeers answers for the other nodes.
type fakePeers struct {
	m         atomic.Pointer[sharding.Map] // the confirmed map
	running   error                        // why the others' replicas don't run; nil if they do
	committed atomic.Uint64                // commit index on the leader
}

var self = sharding.Node{ID: "n1", Storage: 1, Addr: "h:1"}

func (*fakePeers) Self() peer.Self {
	return peer.Self{Name: self.ID, Server: datadir.ServerOf(self), Storage: self.Storage, Addr: self.Addr}
}
func (p *fakePeers) Map() *sharding.Map                                  { return p.m.Load() }
func (p *fakePeers) ConfirmedMap(context.Context) (*sharding.Map, error) { return p.m.Load(), nil }
func (*fakePeers) Staged(context.Context, raft.ServerID, sharding.Shard) ([]byte, error) {
	return nil, nil
}

func (*fakePeers) Clocks(context.Context, sharding.NodeID) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (p *fakePeers) Health() health.View { return health.View{} }

func (*fakePeers) ReplicaStatus(context.Context, sharding.NodeID, sharding.Shard) (coordinator.ShardStatus, error) {
	return coordinator.ShardStatus{}, errors.New("no network")
}

func (*fakePeers) VerifyReplica(context.Context, sharding.NodeID, sharding.Shard) error {
	return errors.New("no network")
}

func (p *fakePeers) PrepareSplit(ctx context.Context, server raft.ServerID, s sharding.Shard) (peer.Progress, error) {
	return p.Progress(ctx, server, s)
}

func (p *fakePeers) Progress(context.Context, raft.ServerID, sharding.Shard) (peer.Progress, error) {
	return peer.Progress{}, p.running
}
func (p *fakePeers) ReadIndex(context.Context, sharding.NodeID, sharding.Shard) (uint64, error) {
	return p.committed.Load(), nil
}

// nobody is the network of a node without peers.
type nobody struct{}

func (nobody) Send(string, transport.Queue, []byte) error { return errors.New("nobody is there") }
func (nobody) DialBulk(context.Context, string) (net.Conn, error) {
	return nil, errors.New("nobody is there")
}

// newSet returns the replicas of a node that founded a cluster of one shard without other nodes.
// None is open.
func newSet(t *testing.T) *Set {
	t.Helper()
	dir := t.TempDir()
	fatal := func(err error) { t.Error(err) }
	logs, err := raftlog.Open(raftlog.Config{Dir: dir, Fatal: fatal})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, logs.Close()) })
	votes, err := raftlog.OpenVotes(raftlog.VotesConfig{Path: filepath.Join(dir, datadir.VotesFile), Fatal: fatal})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, votes.Close()) })
	store, err := fsm.Open(fsm.Config{Dir: filepath.Join(dir, datadir.StoreDir), Fatal: fatal})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	catalogue, err := store.Catalogue()
	testkit.Must(t, err)
	directory, err := datadir.Open(t.TempDir(), self.ID)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, directory.Close()) })
	applied, err := directory.OpenApplied(0, nil)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, applied.Close()) })
	first := &datadir.Founding{Cluster: 1, Nodes: []sharding.Node{self}, Shards: 1, Replicas: 1}
	m, err := first.FirstMap()
	testkit.Must(t, err)
	peers := new(fakePeers)
	peers.m.Store(m)
	confirmer := readindex.New(datadir.ServerOf(self), nil)
	t.Cleanup(confirmer.Close)
	s := new(Set)
	err = s.Init(Config{
		Catalogue: catalogue, Store: store, Logs: logs, Votes: votes, Applied: applied, JournalBytes: 1 << 30, Writes: &memory.Budget{MaxBytes: 1 << 20},
		Net:   raftnet.Config{Self: raft.ServerAddress(datadir.ServerOf(self)), Sender: nobody{}, DialBulk: nobody{}.DialBulk},
		Peers: peers, Confirmer: confirmer, Dir: founded{first}, MetaApplied: func() {},
		Format: newestFormat{}, Uptime: uptime.Process(),
		Fatal: fatal, Logger: slog.New(slog.DiscardHandler),
	})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	return s
}

type newestFormat struct{}

func (newestFormat) Version() int { return codec.NewestVersion }

// lone returns the only replica of a group that is not in the map, founded by this node.
func (s *Set) lone(g *sharding.Group, m fsm.Machine) *Replica {
	r := s.newReplica(g, m)
	r.servers.Servers = []raft.Server{{ID: r.self, Address: raft.ServerAddress(r.self)}}
	return r
}

// alone returns a set and the lone replica of a shard that is not in it.
func alone(t *testing.T) (*Set, *Replica) {
	t.Helper()
	s := newSet(t)
	const shard = 77
	data, err := s.cfg.Store.Data(shard)
	testkit.Must(t, err)
	r := s.lone(&sharding.Group{Shard: shard, Generation: 2, Replicas: []sharding.NodeID{self.ID}}, data)
	r.data = data
	return s, r
}

// awaitLeads waits until a replica leads, and its machine has applied that.
func awaitLeads(t *testing.T, r *Replica) {
	t.Helper()
	testkit.Eventually(t, func() string {
		if group := r.raft.Load(); !r.Leads() || !r.announced(group) {
			return "no leader"
		}
		return ""
	})
}

func (*fakePeers) Entry(context.Context, sharding.NodeID, sharding.Shard, uint64) ([]byte, error) {
	return nil, raft.ErrLogNotFound
}

func (*fakePeers) RequestCopy(context.Context, sharding.NodeID, sharding.Shard, uint64) error {
	return nil
}

// A node that has joined later loses its map in a crash. It opens its replica of the meta group if that
// votes, because the group may need the vote before anybody has a map that places the replica there.
func TestMetaReplicaOpensWithoutAMap(t *testing.T) {
	t.Parallel()
	founding := &datadir.Founding{Cluster: 1, Nodes: []sharding.Node{{ID: "n2", Storage: 2, Addr: "h:2"}}, Shards: 1, Replicas: 1}
	first, err := founding.FirstMap()
	testkit.Must(t, err)
	s := newSet(t)
	s.cfg.Peers.(*fakePeers).m.Store(nil)
	s.firstMap = founding.FirstMap
	opens := func(when string, want bool) {
		t.Helper()
		testkit.Must(t, s.OpenMeta(first))
		if r := s.Get(sharding.Meta); (r != nil && r.raft.Load() != nil) != want {
			t.Errorf("%s: want the replica open: %t", when, want)
		}
		testkit.Must(t, s.remove(sharding.Meta))
	}
	opens("without a replica", false)
	votes := s.cfg.Votes.Shard(uint32(sharding.Meta))
	testkit.Must(t, s.cfg.Logs.Shard(uint32(sharding.Meta)).StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}))
	testkit.Must(t, errors.Join(votes.SetUint64(datadir.CurrentTerm, 1), datadir.VotingFull.Record(votes)))
	opens("with a replica that votes", true)
	testkit.Must(t, s.drop(sharding.Meta))
	opens("after a drop", false)
}

type founded struct{ first *datadir.Founding }

func (f founded) Founded() *datadir.Founding { return f.first }

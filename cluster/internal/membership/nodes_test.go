package membership

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// nodes holds the nodes of a test by their addresses, and simulates the network between them.
type nodes struct {
	t    testing.TB
	byAt map[string]*node

	silent atomic.Pointer[node] // does not answer

	mu   sync.Mutex // guards rand, and what nodes were asked and told
	rand *rand.Rand // loses requests and answers; nil: none
}

// node is a Member with its own network and gossip.
type node struct {
	*Member
	all   *nodes
	id    sharding.NodeID
	asked []wire.NodeRequest // requests to change the nodes of its cluster
	held  atomic.Int64       // number of replicas

	record atomic.Uint64 // the last record of its journal
	older  bool          // it does not support announcements
	delay  time.Duration // how long the node takes to answer
	absent bool          // calls by name fail without an attempt
	rival  string        // the address that calls by name reach instead

	reports []string // reported addresses and zones, in hexadecimal digits
	log     bytes.Buffer
}

func newNodes(t testing.TB) *nodes { return &nodes{t: t, byAt: make(map[string]*node)} }

// open starts the i-th node with an empty directory. All nodes have the addresses of the first three.
func (all *nodes) open(i int, change func(*Config)) *node {
	all.t.Helper()
	n := &node{all: all, id: sharding.NodeID(fmt.Sprintf("n%d", i))}
	all.start(n, all.t.TempDir(), at(i), change)
	all.byAt[at(i)] = n
	return n
}

// copyOf starts a process with a copy of n's directory at another address, where nobody calls it.
func (all *nodes) copyOf(n *node) *node {
	all.t.Helper()
	path, other := all.t.TempDir(), &node{all: all, id: n.id}
	testkit.Must(all.t, os.CopyFS(path, os.DirFS(n.cfg.Dir.Path(""))))
	for _, store := range []string{"journal", datadir.VotesFile, datadir.StoreDir} { // a member does not start without them
		testkit.Must(all.t, os.WriteFile(filepath.Join(path, store), nil, 0o600))
	}
	other.record.Store(n.record.Load())
	all.start(other, path, at(9), nil)
	return other
}

// start creates n's Member.
func (all *nodes) start(n *node, path, addr string, change func(*Config)) {
	all.t.Helper()
	dir, err := datadir.Open(path, n.id)
	testkit.Must(all.t, err)
	all.t.Cleanup(func() { testkit.Must(all.t, dir.Close()) })
	processes, err := dir.StartProcess(n.record.Load(), func(err error) { all.t.Error(err) })
	testkit.Must(all.t, err)
	router, err := coordinator.New(coordinator.Config{Self: n.id})
	testkit.Must(all.t, err)
	peers := peer.New(peer.Config{
		Self: peer.Self{Name: n.id, Storage: dir.Identity().Storage},
		Call: func(ctx context.Context, id sharding.NodeID, method byte, request []byte) ([]byte, error) {
			addr := at(int(id[1] - '0'))
			if to := all.byAt[addr]; to != nil && to.absent {
				return nil, transport.ErrNotSent
			} else if to != nil && to.rival != "" {
				addr = to.rival
			}
			b, _, err := n.CallAddr(ctx, addr, method, request)
			return b, err
		},
		Serve: func(_ context.Context, method byte, request []byte) ([]byte, error) {
			return n.serve(n.id, method, request)
		},
		Leader:      func(sharding.Shard) sharding.NodeID { return "n1" },
		Founders:    func() []sharding.Node { return nil },
		Coordinator: router,
		Hints:       n,
	})
	peers.Advertise(addr)
	cfg := Config{
		Join: []string{at(1), at(2), at(3)}, Expect: 3, ExpectSetting: "bootstrap_expect", Replicas: 3,
		Dir: dir, Processes: processes, LastRecord: n.record.Load,
		Peers: peers, Network: n, Gossip: n, Logger: slog.New(slog.NewTextHandler(&n.log, nil)),
		Version: func() int { return kv.FirstVersion }, AdoptVersion: func(int) error { return nil },
		Held: func() int { return int(n.held.Load()) },
		Remove: func(_ context.Context, id sharding.NodeID) error {
			n.ask(wire.NodeRequest{Op: wire.NodeRemove, Node: id})
			return nil
		},
	}
	if change != nil {
		change(&cfg)
	}
	n.Member = New(cfg)
}

func (n *node) ask(q wire.NodeRequest) {
	n.all.mu.Lock()
	defer n.all.mu.Unlock()
	n.asked = append(n.asked, q)
}

// takeReports returns the reports that the node has received since the last call.
func (n *node) takeReports() []string {
	n.all.mu.Lock()
	defer n.all.mu.Unlock()
	reports := n.reports
	n.reports = nil
	return reports
}

func at(i int) string { return fmt.Sprintf("10.0.0.%d:7070", i) }

var errLost = errors.New("lost")

func (all *nodes) lost() bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.rand != nil && all.rand.IntN(3) == 0
}

// CallAddr makes the node at an address serve a call.
func (n *node) CallAddr(ctx context.Context, addr string, method byte, request []byte) ([]byte, certs.Identity, error) {
	to := n.all.byAt[addr]
	if to == nil || to == n.all.silent.Load() || n.all.lost() {
		return nil, certs.Identity{}, errLost
	}
	if to.delay > 0 && !wait.For(ctx, to.delay) {
		return nil, certs.Identity{}, ctx.Err()
	}
	b, err := to.serve(n.id, method, request)
	if n.all.lost() {
		return nil, certs.Identity{}, errLost
	}
	return b, certs.Identity{Role: certs.RoleNode, Name: string(to.id)}, err
}

func (n *node) serve(from sharding.NodeID, method byte, request []byte) ([]byte, error) {
	switch method {
	case peer.MethodHello:
		return n.ServeHello(request), nil
	case peer.MethodAnnounce:
		if n.older {
			return nil, &transport.RemoteError{Code: transport.CodeNoMethod}
		}
		return n.ServeAnnounce(context.Background(), from, request)
	case peer.MethodPromise:
		return nil, n.ServePromise(from, request)
	case peer.MethodConfirmedMap:
		return peer.Reply{Text: string(n.cfg.Peers.Map().Append(nil))}.Append(nil), nil
	case peer.MethodNodeAddr, peer.MethodNodeZone:
		n.all.mu.Lock()
		defer n.all.mu.Unlock()
		n.reports = append(n.reports, hex.EncodeToString(request))
		return peer.Reply{}.Append(nil), nil
	case wire.MethodMap:
		return n.cfg.Peers.ServeMap(context.Background(), request)
	case wire.MethodStatus:
		return json.Marshal(coordinator.NodeStatus{ClusterVersion: kv.FirstVersion})
	case wire.MethodNodes:
		q, err := wire.DecodeNodeRequest(request)
		n.ask(q)
		return wire.NodeAnswer{}.Append(nil), err
	}
	return nil, fmt.Errorf("%s: %d", wire.NoSuchMethod, method)
}

// Lookup finds all nodes behind any name.
func (n *node) Lookup(_ context.Context, addr string) ([]netip.AddrPort, error) {
	if one, err := netip.ParseAddrPort(addr); err == nil {
		return []netip.AddrPort{one}, nil
	}
	var all []netip.AddrPort
	for addr := range n.all.byAt {
		all = append(all, netip.MustParseAddrPort(addr))
	}
	return all, nil
}

// The simulated gossip only knows which nodes are running.

func (n *node) Addr(sharding.NodeID) (string, bool) { return "", false }
func (n *node) Addrs(sharding.NodeID) []string      { return nil }
func (n *node) PeerAddrs() []string                 { return nil }
func (n *node) UnresolvedReason() string            { return "" }
func (n *node) Alive(id sharding.NodeID) bool       { return n.all.byAt[at(int(id[1]-'0'))] != nil }

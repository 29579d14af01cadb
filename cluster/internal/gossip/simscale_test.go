package gossip

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/cluster/internal/history"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

var scale = flag.Bool("scale", false, "simulate a cluster of 128 nodes")

// simCluster is agents with real memberlists on a simNet. They fetch maps from each other as nodes do.
type simCluster struct {
	t      *testing.T
	net    simNet
	m      *sharding.Map
	peers  sync.Map     // node → *peer.Nodes, while it runs
	served atomic.Int64 // bytes of maps that the nodes of the meta group have sent
	agents []*Agent     // that run

	adjust func(node int, s *memberlist.Config) // changes the settings of a node that starts; may be nil
}

// Gossip and maps among 128 nodes with 1,024 shards, in virtual time: the cluster forms, is idle, changes its
// map as often as when 30 nodes are filled, loses a zone meanwhile, and gets 30 new nodes.
func TestSimScale(t *testing.T) {
	if !*scale {
		t.Skip("takes a minute: make sim")
	}
	synctest.Test(t, func(t *testing.T) {
		c := &simCluster{t: t, m: largeMap(t)}
		defer c.stop(0)
		t.Log("| event | took | gossip of a node | its packets | maps from a node of the meta group |")
		c.phase("formation", func() {
			c.start(sharding.NodeLimit)
			c.awaitMembers()
		})
		time.Sleep(20 * time.Second) // until the joins are no longer gossiped
		c.phase("idle", func() { time.Sleep(15 * time.Second) })
		c.phase("two maps a second", func() {
			defer c.changeMaps()()
			time.Sleep(15 * time.Second)
		})
		c.phase("a zone is lost meanwhile", func() {
			defer c.changeMaps()()
			c.stop(96)
			c.awaitMembers()
		})
		c.phase("all nodes get a map", func() {
			c.nextMap()
			c.await("all have the map", func(a *Agent) bool { return a.cfg.Peers.Map().Epoch == c.m.Epoch })
		})
		time.Sleep(20 * time.Second) // the lost nodes' names may be used again
		c.phase("30 nodes join", func() {
			c.start(126)
			c.awaitMembers()
		})
	})
}

func largeMap(t *testing.T) *sharding.Map {
	nodes := make([]sharding.Node, sharding.NodeLimit)
	for i := range nodes {
		name := fmt.Sprintf("manykv-%03d", i)
		nodes[i] = sharding.Node{ID: sharding.NodeID(name), Addr: name + ".manykv.default.svc.cluster.local:7400"}
	}
	m, err := sharding.Found(1, nodes, 0, 0)
	for err == nil && len(m.Groups) < sharding.ShardLimit {
		m, err = m.WithSplit(m.Widest())
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// start starts nodes, within a second, until n run. All join through the first one.
func (c *simCluster) start(n int) {
	for len(c.agents) < n {
		time.Sleep(rand.N(2 * time.Second / sharding.NodeLimit))
		node, a := c.m.Nodes[len(c.agents)], New()
		peers := c.newPeers(node)
		a.cfg = Config{
			Peers: peers, Logger: slog.New(slog.DiscardHandler), History: history.NewRecorder(),
			Meter: idleNode{},
		}
		a.changed = peers.Updates()
		ring, _ := memberlist.NewKeyring(nil, make([]byte, 32)) // the size is right
		settings := a.newSettings(c.net.host(len(c.agents)), ring, "cluster")
		if c.adjust != nil {
			c.adjust(len(c.agents), settings)
		}
		list, err := memberlist.Create(settings)
		if err == nil {
			_, err = list.Join([]string{"10.0.0.1:7400"})
		}
		if err != nil {
			c.t.Fatal(err)
		}
		a.list.Store(list)
		a.all.Go(func() { a.announce(list) })
		a.all.Go(a.reportLoad)
		if !c.m.Meta.Holds(node.ID) {
			a.all.Go(func() { followMaps(a.ctx, peers) })
		}
		c.agents = append(c.agents, a)
	}
}

type idleNode struct{}

func (idleNode) Served() (history.Load, error) { return history.Load{Nodes: 1, Disk: 1 << 37}, nil }

func (c *simCluster) newPeers(node sharding.Node) *peer.Nodes {
	router, err := coordinator.New(coordinator.Config{})
	if err != nil {
		c.t.Fatal(err)
	}
	peers := peer.New(peer.Config{Self: peer.Self{Name: node.ID, Addr: node.Addr}, Coordinator: router, Network: simPeers{c, c.m.Meta}})
	peers.UseMap(c.m)
	c.peers.Store(node.ID, peers)
	return peers
}

// simPeers answers a node's requests for maps.
type simPeers struct {
	c    *simCluster
	meta sharding.Group
}

func (simPeers) Patience(limit time.Duration) time.Duration { return limit }

func (p simPeers) Connected(id sharding.NodeID) bool {
	_, runs := p.c.peers.Load(id)
	return runs
}

func (p simPeers) Call(ctx context.Context, id sharding.NodeID, _ byte, request []byte) ([]byte, error) {
	time.Sleep(time.Millisecond)
	other, runs := p.c.peers.Load(id)
	if !runs {
		return nil, fmt.Errorf("%s does not answer", id)
	}
	answer, err := other.(*peer.Nodes).ServeMap(ctx, request)
	if p.meta.Holds(id) {
		p.c.served.Add(int64(len(answer)))
	}
	return answer, err
}

func (simPeers) Serve(context.Context, byte, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// followMaps fetches maps like the control goroutine of a node outside the meta group.
func followMaps(ctx context.Context, peers *peer.Nodes) {
	for {
		select {
		case <-peers.Behind:
		case <-time.After(peer.RefreshEvery):
		case <-ctx.Done():
			return
		}
		peers.Refresh(ctx)
	}
}

// stop ends all nodes but the first n, without a farewell.
func (c *simCluster) stop(n int) {
	for _, a := range c.agents[n:] {
		c.peers.Delete(a.cfg.Peers.Self().Name)
		a.stop(nil)
		_ = a.List().Shutdown() // never fails
	}
	for _, a := range c.agents[n:] {
		a.all.Wait()
	}
	c.agents = c.agents[:n]
	if n == 0 {
		time.Sleep(2 * time.Minute) // memberlist's timers end
	}
}

// nextMap gives the nodes of the meta group a map with the next epoch.
func (c *simCluster) nextMap() {
	c.m = c.m.WithAddr(c.m.Nodes[0].ID, c.m.Nodes[0].Addr)
	for _, id := range c.m.Meta.Replicas {
		peers, _ := c.peers.Load(id)
		peers.(*peer.Nodes).UseMap(c.m)
	}
}

// changeMaps calls nextMap twice a second until stop is called.
func (c *simCluster) changeMaps() (stop func()) {
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-time.After(500 * time.Millisecond):
				c.nextMap()
			case done <- struct{}{}:
				return
			}
		}
	}()
	return func() { <-done }
}

// awaitMembers waits until all nodes know exactly which nodes run.
func (c *simCluster) awaitMembers() {
	c.await("all know the members", func(a *Agent) bool { return a.List().NumMembers() == len(c.agents) })
}

func (c *simCluster) await(what string, ok func(*Agent) bool) {
	for began := time.Now(); slices.ContainsFunc(c.agents, func(a *Agent) bool { return !ok(a) }); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 10*time.Minute { // a lost announcement is repaired every 90 s
			c.t.Fatalf("not within 10 minutes: %s", what)
		}
	}
}

// phase calls event and logs a row of a table.
func (c *simCluster) phase(name string, event func()) {
	began := time.Now()
	bytes := c.net.bytes.Load()
	packets := c.net.packets.Load()
	served := c.served.Load()
	event()
	took := time.Since(began)
	rate := func(n int64, nodes int) float64 { return float64(n) / float64(nodes) / took.Seconds() }
	c.t.Logf("| %s | %.1f s | %.1f kB/s | %.0f/s | %.0f kB/s |", name, took.Seconds(), rate(c.net.bytes.Load()-bytes, len(c.agents))/1e3,
		rate(c.net.packets.Load()-packets, len(c.agents)), rate(c.served.Load()-served, len(c.m.Meta.Replicas))/1e3)
}

package kvtest

import (
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/gateways"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// Node is a node of a [Cluster]. It keeps its data and addresses when it restarts.
type Node struct {
	c                         *Cluster
	index                     int
	addr, redisAddr, httpAddr string
	closers                   []func() error // one for each open gateway
}

// RedisAddr returns the "host:port" for Redis clients.
func (n *Node) RedisAddr() string { return n.redisAddr }

// URL returns the address of the HTTP API without a path, such as "http://127.0.0.1:12345".
func (n *Node) URL() string { return "http://" + n.httpAddr }

// Stop stops the node without warning: it hands nothing over, and closes its clients' connections.
func (n *Node) Stop() {
	n.c.t.Helper()
	n.closeGateways()
	n.c.members.Halt(n.index)
}

// Restart stops the node if it runs, and starts it again. Unlike [Cluster.Heal], it does not wait until
// the node has caught up, and it ends no other fault.
func (n *Node) Restart() {
	n.c.t.Helper()
	n.Stop()
	n.start()
}

// Isolate cuts the node off from the other nodes until [Cluster.Heal]. Clients still reach it. Go clients
// move on to other nodes, but its Redis and HTTP clients get errors after Config.Timeout.
func (n *Node) Isolate() {
	n.c.control.Isolate(n.addr)
}

// Slow delays the messages between the node and the other nodes, in each direction, until [Cluster.Heal].
func (n *Node) Slow(delay time.Duration) {
	n.c.t.Helper()
	if delay < 0 {
		n.c.t.Fatalf("kvtest: Slow(%v), want at least 0", delay)
	}
	n.c.control.Slow(n.addr, delay)
}

func (n *Node) start() {
	n.c.t.Helper()
	n.c.members.Start(n.index)
	node := n.c.members.Nodes[n.index]
	testkit.Must(n.c.t, errors.Join(n.serveRedis(node), n.serveHTTP(node)))
}

func (n *Node) serveRedis(node *cluster.Node) error {
	l, err := net.Listen("tcp", n.redisAddr)
	if err != nil {
		return err
	}
	cfg := redis.Config{Timeout: n.c.timeout, Logger: n.c.members.Configs[n.index].Logger}
	cfg.Disconnects = n.c.faults.BreaksConnection
	server, err := gateways.OpenRedis(node, cfg, kv.Linearizable, l, n.redisAddr)
	if err != nil {
		return err
	}
	n.closers = append(n.closers, server.Close)
	return nil
}

func (n *Node) serveHTTP(node *cluster.Node) error {
	l, err := net.Listen("tcp", n.httpAddr)
	if err != nil {
		return err
	}
	api, err := gateways.NewAPI(node, httpapi.Config{Timeout: n.c.timeout, Logger: n.c.members.Configs[n.index].Logger})
	if err != nil {
		return errors.Join(err, l.Close())
	}
	server := &http.Server{Addr: n.httpAddr, Handler: api, ReadHeaderTimeout: testkit.Limit}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			n.c.t.Errorf("kvtest: the HTTP API has stopped: %v", err)
		}
	})
	n.closers = append(n.closers, func() error {
		defer serving.Wait()
		defer api.Close()
		return server.Close()
	})
	return nil
}

func (n *Node) closeGateways() {
	for _, closeGateway := range n.closers {
		if err := closeGateway(); err != nil {
			n.c.t.Errorf("kvtest: close a gateway: %v", err)
		}
	}
	n.closers = nil
}

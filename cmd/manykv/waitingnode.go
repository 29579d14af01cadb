package main

import (
	"context"
	"encoding/json"
	"sync"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// In a node's pod or on its host, commands know only that node's address. If it waits to be added or replaced, it has no
// map to give them, just when they are needed. But it knows the other nodes by gossip.

// peerFilter reports whether a command may use the cluster with the map m, which it has found through a waiting node.
type peerFilter func(m *sharding.Map, waiting sharding.NodeID) bool

// anyNode is for the commands that end the wait.
func anyNode(*sharding.Map, sharding.NodeID) bool { return true }

// onlyMembers is for other commands. On the host of a new node, `status --wait` must not succeed before the node has joined.
func onlyMembers(m *sharding.Map, waiting sharding.NodeID) bool {
	_, ok := m.Node(waiting)
	return ok
}

// throughPeers returns openChecked, with a fallback to the peers of a waiting node.
func (t *cli) throughPeers(allowed peerFilter) func(context.Context, client.Config, opener) (*client.Client, error) {
	return func(ctx context.Context, cfg client.Config, open opener) (*client.Client, error) {
		opening, stop := context.WithCancel(ctx)
		defer stop()
		var indirect *client.Client
		var search sync.WaitGroup
		search.Go(func() {
			if !wait.For(opening, probeAfter) {
				return
			}
			indirect = openPeers(opening, cfg, allowed)
			if indirect != nil {
				stop()
			}
		})
		direct, err := t.openChecked(opening, cfg, open)
		stop()
		search.Wait()
		if indirect == nil {
			return direct, err
		}
		if err == nil {
			_ = direct.Close() // it was never used
		}
		return indirect, nil
	}
}

// openPeers connects to the peers of a waiting node at a configured address. It returns nil if that fails, because the
// error of the node itself says more.
func openPeers(ctx context.Context, cfg client.Config, allowed peerFilter) *client.Client {
	trans, err := transport.Open(transport.Config{
		CAFile: cfg.CAFile, CertFile: cfg.CertFile, KeyFile: cfg.KeyFile, Carrier: transport.Carrier(cfg.Carrier), ConnectWait: probeAfter,
	})
	if err != nil {
		return nil
	}
	defer func() { _ = trans.Close() }() // it has only asked for a status
	for i := 0; len(cfg.Addrs) > 0; i++ {
		waiting, peers := askForPeers(ctx, trans, cfg.Addrs[i%len(cfg.Addrs)])
		if len(peers) > 0 {
			cfg.Addrs = peers
			return openIf(ctx, cfg, func(m *sharding.Map) bool { return allowed(m, waiting) })
		}
		if !wait.For(ctx, probeAfter) {
			break
		}
	}
	return nil
}

// askForPeers returns the name of the node at an address and the addresses of its running peers, if it is waiting.
func askForPeers(ctx context.Context, trans *transport.Transport, addr string) (name sharding.NodeID, peers []string) {
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	var s coordinator.NodeStatus
	b, _, err := trans.CallAddr(ctx, addr, wire.MethodStatus, nil)
	if err != nil || json.Unmarshal(b, &s) != nil || s.State != "waiting" {
		return "", nil
	}
	for _, m := range s.Members {
		if m.Alive && m.Node != s.Node {
			peers = append(peers, m.Addr)
		}
	}
	return s.Node, peers
}

// openIf returns a client if it connects and the map is accepted, or else nil.
func openIf(ctx context.Context, cfg client.Config, accept func(*sharding.Map) bool) *client.Client {
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return nil
	}
	if m, err := c.Nodes(ctx); err == nil && accept(m) {
		return c
	}
	_ = c.Close() // it was never used
	return nil
}

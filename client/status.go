package client

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Status is the status of one node.
type Status struct {
	Node   sharding.NodeID
	Addr   string
	Status *coordinator.NodeStatus // nil if the node did not answer
	Err    error                   // why the node did not answer

	// Relayed means that the node has answered through one of Config.Addrs, and not at Addr.
	Relayed bool `json:",omitempty"`
	// DirectFailed is Relayed without Config.Through: the client needs Addr for its batches, but cannot reach it.
	DirectFailed bool `json:",omitempty"`
	// Unknown means that Err says nothing about the node: the client has no route to the advertised addresses, and
	// no node has relayed the call.
	Unknown bool `json:",omitempty"`

	// Sent and Received are the local times that enclose the request, for comparing clocks.
	Sent, Received time.Time `json:"-"`
}

// Status returns the status of every node, sorted by name. If a node does not answer at its address in the map, but
// waits at another one to be replaced, the result has that address and the state "waiting".
func (c *Client) Status(ctx context.Context) ([]Status, error) {
	if err := c.checkOpen(); err != nil {
		return nil, err
	}
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	if err := c.conn().awaitMap(ctx); err != nil {
		return nil, err
	}
	return c.conn().status(ctx), nil
}

func (c *connection) status(ctx context.Context) []Status {
	c.coord.Refresh(ctx) // a node's address may have changed
	m := c.coord.Map()
	answers := c.statusOfAll(ctx, m, nil)
	newer := c.reportedMap(ctx, m.Epoch, answers)
	if newer == nil {
		return answers
	}
	c.coord.UseMap(newer) // nodes may have joined, left or moved
	known := make(map[string]Status)
	for i, n := range m.Nodes {
		known[n.Addr] = answers[i]
	}
	return c.statusOfAll(ctx, newer, known)
}

// reportedMap fetches the newest map that a node has reported. It returns nil if none is newer than epoch.
func (c *connection) reportedMap(ctx context.Context, epoch uint64, answers []Status) *sharding.Map {
	var source Status
	newest := epoch
	for _, s := range answers {
		if s.Err == nil && s.Status.Epoch > newest {
			source, newest = s, s.Status.Epoch
		}
	}
	if newest == epoch {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	// Errors are ignored, because the answers are useful without the map.
	if source.Relayed {
		m, _ := c.fetchMap(ctx, epoch, c.askConfirmedMap)
		return m
	}
	m, _, _ := c.askMap(ctx, source.Addr, epoch)
	return m
}

// statusOfAll returns the status of each node of a map. It reuses the known results, by the address that was asked.
func (c *connection) statusOfAll(ctx context.Context, m *sharding.Map, known map[string]Status) []Status {
	search := addressSearch{c: c, m: m, asked: make(map[string]bool), waiting: make(map[sharding.NodeID]Status)}
	searching, stop := context.WithCancel(ctx)
	defer stop()
	out := make([]Status, len(m.Nodes))
	wait.Each(slices.All(m.Nodes), func(i int, n sharding.Node) {
		out[i] = known[n.Addr]
		if out[i].Node != n.ID {
			out[i] = c.nodeStatus(ctx, n)
		}
		if out[i].Err == nil {
			search.extend(searching, out[i].Status.Members)
		}
	})
	if !slices.ContainsFunc(out, func(s Status) bool { return s.Err != nil }) {
		stop()
	}
	search.asking.Wait()
	for i := range out {
		if found, ok := search.waiting[out[i].Node]; ok && (out[i].Err != nil || out[i].Relayed) {
			out[i] = found
		}
		if err := out[i].Err; err != nil && !isSilent(err) && !errors.Is(err, transport.ErrIdentity) {
			out[i].Unknown = !c.expectsToReach(out[i].Node)
		}
	}
	return out
}

// statusTimeout bounds the wait for each node, so that a dead node does not delay the result.
const statusTimeout = 2 * time.Second

func (c *connection) nodeStatus(ctx context.Context, n sharding.Node) Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s := Status{Node: n.ID, Addr: n.Addr, Sent: time.Now()}
	b, relayed, err := c.callNode(ctx, n.ID, wire.MethodStatus, nil)
	s.Received = time.Now()
	if err == nil {
		s.Status = &coordinator.NodeStatus{}
		err = json.Unmarshal(b, s.Status)
	}
	if err == nil && relayed && s.Status.Addr != "" && s.Status.Addr != n.Addr { // the same rule as in addressSearch.ask
		if s.Status.State == "waiting" {
			s.Addr = s.Status.Addr
		} else {
			err = relayError{class: transport.ErrNotSent, text: "the map lacks its new address, " + s.Status.Addr, nodeSilent: true}
		}
	}
	if err != nil {
		s.Status, s.Err = nil, err
	}
	s.Relayed = relayed && err == nil
	s.DirectFailed = s.Relayed && !c.cfg.Through
	return s
}

// addressSearch asks for nodes at the addresses that gossip has, if these differ from the map. A node that has lost its
// data directory cannot report a new address to the map. The search runs while the old address is still being
// tried, because that may take all of the caller's time.
type addressSearch struct {
	c      *connection
	m      *sharding.Map
	asking sync.WaitGroup

	mu      sync.Mutex      // guards the fields below
	asked   map[string]bool // by address
	waiting map[sharding.NodeID]Status
}

// extend begins to ask at the new addresses among the members that a node has reported.
func (s *addressSearch) extend(ctx context.Context, members []coordinator.MemberStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, seen := range members {
		known, ok := s.m.Node(seen.Node)
		for _, addr := range []string{seen.Addr, seen.OtherAddr} {
			if ok && addr != "" && addr != known.Addr && !s.asked[addr] {
				s.asked[addr] = true
				s.asking.Go(func() { s.ask(ctx, addr) })
			}
		}
	}
}

// ask records the status of the node at an address, if it is waiting. A node that serves counts as unreachable
// until the map has its address, because no call reaches it before that.
func (s *addressSearch) ask(ctx context.Context, addr string) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	answer := Status{Addr: addr, Sent: time.Now()}
	b, from, err := s.c.trans.CallAddr(ctx, addr, wire.MethodStatus, nil)
	for wasNotSent(err) && time.Since(answer.Sent) < handshakeWait && wait.For(ctx, retryPause) {
		b, from, err = s.c.trans.CallAddr(ctx, addr, wire.MethodStatus, nil)
	}
	answer.Node = sharding.NodeID(from.Name)
	answer.Received = time.Now()
	answer.Status = &coordinator.NodeStatus{}
	if err != nil || json.Unmarshal(b, answer.Status) != nil || answer.Status.State != "waiting" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[answer.Node] = answer
}

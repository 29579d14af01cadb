package membership_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/membership"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// moment is enough for a few round trips, and less than any timeout.
const moment = 20 * time.Millisecond

var errLost = errors.New("lost")

// node is a simulated node, with access to its Member and to the calls that it receives.
type node struct {
	*nodesim.Node
	c      *nodesim.Cluster
	change func(*membership.Config) // if set, applied at each start

	// Of its latest process.
	member *membership.Member
	cfg    *membership.Config
	exited chan error

	answers  sync.Map   // by method, an answer that replaces the node's own
	mu       sync.Mutex // guards requests
	requests map[byte][][]byte
}

type answer struct {
	body []byte
	err  error
}

// withFounders runs a test with nodes that have not started.
func withFounders(t *testing.T, count int, test func(t *testing.T, nodes []*node)) {
	t.Helper()
	testkit.SkipIfShort(t)
	nodesim.Run(t, nodesim.Config{Nodes: count, Shards: 1, Stopped: true}, func(t *testing.T, c *nodesim.Cluster) {
		var nodes []*node
		for _, n := range c.Nodes() {
			nodes = append(nodes, observe(c, n))
		}
		test(t, nodes)
	})
}

// withMembers runs a test with an idle cluster.
func withMembers(t *testing.T, count int, test func(t *testing.T, nodes []*node)) {
	t.Helper()
	withFounders(t, count, func(t *testing.T, nodes []*node) {
		start(nodes...)
		nodes[0].c.Connect()
		nodes[0].c.AwaitHealthy()
		time.Sleep(2 * membership.AnnounceEvery)
		test(t, nodes)
	})
}

func start(nodes ...*node) {
	for _, n := range nodes {
		n.Start()
	}
}

func observe(c *nodesim.Cluster, simulated *nodesim.Node) *node {
	n := &node{Node: simulated, c: c, exited: make(chan error, 1), requests: make(map[byte][][]byte)}
	n.Probe = n.probe
	return n
}

func (n *node) probe(part any) {
	switch part := part.(type) {
	case *membership.Config:
		n.cfg = part
		if n.change != nil {
			n.change(part)
		}
	case **membership.Member:
		n.member = *part
	case *transport.Config:
		handle := part.Handle
		part.Handle = func(ctx context.Context, from certs.Identity, method byte, request []byte) ([]byte, error) {
			n.mu.Lock()
			n.requests[method] = append(n.requests[method], bytes.Clone(request))
			n.mu.Unlock()
			if a, ok := n.answers.Load(method); ok {
				return a.(answer).body, a.(answer).err
			}
			return handle(ctx, from, method, request)
		}
	}
}

// ignore makes nodes answer a method without acting on it.
func ignore(method byte, body []byte, nodes ...*node) {
	for _, n := range nodes {
		n.answers.Store(method, answer{body: body})
	}
}

// takeRequests returns the requests for a method that nodes have received since the last call.
func takeRequests(method byte, nodes ...*node) (requests [][]byte) {
	for _, n := range nodes {
		n.mu.Lock()
		requests = append(requests, n.requests[method]...)
		delete(n.requests, method)
		n.mu.Unlock()
	}
	return requests
}

// another prepares a new node that knows the founders' addresses.
func (n *node) another() *node { return observe(n.c, n.c.NewNode()) }

// namesake prepares a node with n's certificate, but with an empty directory and another address.
func (n *node) namesake() *node {
	other := n.another()
	other.Config.Name = n.Config.Name
	other.Config.CertFile, other.Config.KeyFile = n.Config.CertFile, n.Config.KeyFile
	return other
}

// clone is namesake with a copy of n's directory.
func (n *node) clone() *node {
	other := n.namesake()
	synctest.Wait() // nothing is being written now
	n.c.Must(os.CopyFS(other.Disk.Dir(), os.DirFS(n.Disk.Dir())))
	return other
}

// startDoomed starts a process that may stop by itself.
func (n *node) startDoomed() {
	n.OnExit = func(err error) { n.exited <- err }
	n.Start()
}

// wantExit waits until a process of startDoomed stops with an error that contains a text.
func (n *node) wantExit(text string) {
	select {
	case err := <-n.exited:
		if !strings.Contains(err.Error(), text) {
			n.c.Fatalf("%s stops with %q, want %q in it", n, err, text)
		}
	case <-time.After(10 * time.Second):
		n.c.Fatalf("%s keeps running, want %q", n, text)
	}
}

// wantOutside waits for the node's first attempt to find a cluster. It must fail for a reason that
// contains a text, and leave no promise.
func (n *node) wantOutside(text string) (why *membership.Outside) {
	n.c.Await(n.Name+" has looked for a cluster", 5*time.Second, func() error {
		why = n.member.Outside()
		if why == nil {
			return errors.New("it misses nothing")
		}
		return nil
	})
	if promise := n.cfg.Dir.Identity().Promise; !strings.Contains(why.Reason, text) || promise != nil {
		n.c.Fatalf("%s says %q and has promised %v, want %q and no promise", n, why.Reason, promise, text)
	}
	return why
}

// awaitFounded waits until the node is a member.
func (n *node) awaitFounded() *datadir.Founding {
	n.c.Await(n.Name+" is a member", time.Minute, func() error {
		if why := n.member.Outside(); why != nil || n.cfg.Dir.Founded() == nil {
			return fmt.Errorf("it says %v", why)
		}
		return nil
	})
	return n.cfg.Dir.Founded()
}

func (n *node) awaitAcceptedBy(other *node) {
	n.c.Await(other.Name+" accepts "+n.Name, 5*time.Second, func() error {
		if !n.member.AcceptedBy(other.ID()) {
			return errors.New("it has not")
		}
		return nil
	})
}

// saved returns the process of another node that n has on its disk.
func (n *node) saved(other *node) datadir.Process {
	return n.cfg.Processes.Saved(other.cfg.Peers.Self().Server)
}

// redirect makes a Member's calls to some addresses reach others.
func (n *node) redirect(to map[string]string) {
	n.change = func(cfg *membership.Config) { cfg.Network = redirected{cfg.Network, to} }
}

type redirected struct {
	membership.Network
	to map[string]string
}

func (r redirected) CallAddr(ctx context.Context, addr string, method byte, request []byte) ([]byte, certs.Identity, error) {
	return r.Network.CallAddr(ctx, cmp.Or(r.to[addr], addr), method, request)
}

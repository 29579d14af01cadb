package raftnet

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// network is a transport in memory. Frames arrive at once, in the sender's goroutine, unless their
// link is configured otherwise.
type network struct {
	mu    sync.Mutex
	nets  map[string]*Net
	links map[[2]string]link
	tap   func(from, to string, queue transport.Queue, frame []byte) // called for every delivered frame
	bulk  func(from, to string) (near, far net.Conn)                 // creates the streams; nil: newStream
	wires map[[2]string]*wire                                        // links that take time
	busy  sync.WaitGroup                                             // goroutines that receive streams
}

type link int

const (
	up   link = iota
	cut       // the sender gets ErrNotSent
	lost      // nobody notices
)

// wire is one direction of a link with a delay and a bandwidth. As in the transport, neither queue waits for the other.
type wire struct {
	delay time.Duration
	rate  int // bytes per second
	free  map[transport.Queue]time.Time
}

// travel returns how long a frame takes that is sent now. The caller holds the network's mu.
func (w *wire) travel(queue transport.Queue, bytes int) time.Duration {
	wait := max(0, time.Until(w.free[queue])) + time.Duration(bytes)*time.Second/time.Duration(w.rate)
	w.free[queue] = time.Now().Add(wait)
	return wait + w.delay
}

func newNetwork() *network {
	return &network{nets: make(map[string]*Net), links: make(map[[2]string]link), wires: make(map[[2]string]*wire)}
}

// shape gives the links between a node and others a round trip and a bandwidth.
func (w *network) shape(node string, others []string, roundTrip time.Duration, rate int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, other := range others {
		for _, ends := range [][2]string{{node, other}, {other, node}} {
			w.wires[ends] = &wire{delay: roundTrip / 2, rate: rate, free: make(map[transport.Queue]time.Time)}
		}
	}
}

func (w *network) set(from, to string, l link) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.links[[2]string{from, to}] = l
}

// isolate changes all links of a node, in both directions.
func (w *network) isolate(node string, l link) {
	for other := range w.nets {
		if other != node {
			w.set(node, other, l)
			w.set(other, node, l)
		}
	}
}

// open adds a node with storage id 1.
func (w *network) open(t *testing.T, node string) *Net {
	t.Helper()
	n, err := Open(Config{Self: server(node), Sender: port{w, node}, DialBulk: port{w, node}.DialBulk, Stage: inMemory})
	if err != nil {
		t.Fatal(err)
	}
	w.mu.Lock()
	w.nets[node] = n
	w.mu.Unlock()
	return n
}

// port is one node's end of a network.
type port struct {
	w    *network
	node string
}

func (p port) Send(to string, queue transport.Queue, msg []byte) error {
	p.w.mu.Lock()
	n := p.w.nets[to]
	l := p.w.links[[2]string{p.node, to}]
	tap := p.w.tap
	var travel time.Duration
	if wire := p.w.wires[[2]string{p.node, to}]; wire != nil {
		travel = wire.travel(queue, len(msg))
	}
	p.w.mu.Unlock()
	if n == nil || l == cut {
		return fmt.Errorf("%s to %s: %w", p.node, to, transport.ErrNotSent)
	}
	if l == lost {
		return nil
	}
	if tap != nil {
		tap(p.node, to, queue, msg)
	}
	if travel > 0 {
		time.AfterFunc(travel, func() { n.Receive(identity(p.node), msg) })
		return nil
	}
	n.Receive(identity(p.node), msg)
	return nil
}

func (p port) DialBulk(ctx context.Context, to string) (net.Conn, error) {
	p.w.mu.Lock()
	n := p.w.nets[to]
	l := p.w.links[[2]string{p.node, to}]
	bulk := p.w.bulk
	p.w.mu.Unlock()
	if n == nil || l != up {
		<-ctx.Done() // as if the transport waited for a connection
		return nil, fmt.Errorf("%s to %s: %w: %w", p.node, to, transport.ErrNotSent, ctx.Err())
	}
	if bulk == nil {
		bulk = func(string, string) (near, far net.Conn) { return newStream() }
	}
	near, far := bulk(p.node, to)
	p.w.busy.Go(func() { n.ReceiveBulk(identity(p.node), far) })
	return near, nil
}

func identity(node string) certs.Identity {
	return certs.Identity{Cluster: "test", Role: certs.RoleNode, Name: node}
}

func server(node string) raft.ServerAddress { return Address(node, 1) }

func header(node string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(server(node)), Addr: []byte(server(node))}
}

// answerAll makes a goroutine act as Raft for g until g is closed.
func answerAll(g *Group, answer func(command any) (any, error)) {
	go func() {
		for {
			select {
			case rpc := <-g.Consumer():
				rpc.Respond(answer(rpc.Command))
			case <-g.stop:
				return
			}
		}
	}()
}

// follower answers every request of Raft with success, as the given node.
func follower(node string) func(any) (any, error) {
	return func(command any) (any, error) {
		switch m := command.(type) {
		case *raft.AppendEntriesRequest:
			return &raft.AppendEntriesResponse{
				RPCHeader: header(node), Term: m.Term, LastLog: m.PrevLogEntry + uint64(len(m.Entries)), Success: true,
			}, nil
		case *raft.RequestVoteRequest:
			return &raft.RequestVoteResponse{RPCHeader: header(node), Term: m.Term, Granted: true}, nil
		case *raft.RequestPreVoteRequest:
			return &raft.RequestPreVoteResponse{RPCHeader: header(node), Term: m.Term, Granted: true}, nil
		case *raft.TimeoutNowRequest:
			return &raft.TimeoutNowResponse{}, nil
		default:
			return nil, fmt.Errorf("unexpected %T", command)
		}
	}
}

// beat is a heartbeat of node.
func beat(node string) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: header(node), Term: 7, Leader: []byte(server(node))}
}

// span describes consecutive log entries.
type span struct {
	prev  uint64 // index of the entry before them
	count int
	size  int // bytes of data in each
}

// entries makes an AppendEntries of node.
func entries(node string, s span) *raft.AppendEntriesRequest {
	m := beat(node)
	m.PrevLogEntry, m.PrevLogTerm = s.prev, 7
	for i := range s.count {
		m.Entries = append(m.Entries, &raft.Log{Index: s.prev + 1 + uint64(i), Term: 7, Data: make([]byte, s.size)})
	}
	return m
}

// pair is two nodes with a group of shard 1 each. n2's group has no Raft instance until the test
// provides one.
type pair struct {
	*network
	n1, n2 *Net
	g1, g2 *Group
}

// inPair runs a test on two nodes in a bubble of fake time, which advances only when the code
// waits.
func inPair(t *testing.T, test func(t *testing.T, p *pair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &pair{network: newNetwork()}
		p.n1, p.n2 = p.open(t, "n1"), p.open(t, "n2")
		p.g1, p.g2 = p.n1.Group(1), p.n2.Group(1)
		defer p.n2.Close()
		defer p.n1.Close()
		time.Sleep(PromiseTime) // until the initial promises have ended
		test(t, p)
	})
}

func (p *pair) append(args *raft.AppendEntriesRequest) (raft.AppendEntriesResponse, error) {
	var resp raft.AppendEntriesResponse
	err := p.g1.AppendEntries("", server("n2"), args, &resp)
	return resp, err
}

func (p *pair) vote() (raft.RequestVoteResponse, error) {
	var resp raft.RequestVoteResponse
	err := p.g1.RequestVote("", server("n2"), &raft.RequestVoteRequest{RPCHeader: header("n1"), Term: 7}, &resp)
	return resp, err
}

func frameOf(source, destination raft.ServerAddress, rec record, msg any) []byte {
	rec.kind = messageKind(msg)
	return appendRecord(appendFrameHeader(nil, source, destination), rec, msg)
}

// inMemory stages a snapshot for a raft.SnapshotStore that needs the whole of it.
func inMemory(_ uint32, _, _ uint64, data io.Reader) (*Staged, error) {
	b, err := io.ReadAll(data)
	return &Staged{Token: b, Release: func() {}}, err
}

package fault

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/manykv/manykv/internal/netfault"
	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/sharding"
)

// State lists the faults in force. It names nodes by the addresses on which they listen. The zero
// value is a healthy cluster.
type State struct {
	Isolated     []string                 // these nodes reach no other node
	Delays       map[string]time.Duration // added to the messages between a node and the others
	FailedShards []sharding.Shard         // these serve only stale reads
	Lose         Message                  // all writes lose this message; 0: none do
	DisksFull    bool
}

func (s *State) condition(p path) netfault.Condition {
	if p.from == p.to {
		return netfault.Condition{}
	}
	return netfault.Condition{
		Cut:   slices.Contains(s.Isolated, p.from) || slices.Contains(s.Isolated, p.to),
		Delay: s.Delays[p.from] + s.Delays[p.to],
	}
}

// path has the addresses of a node that dials and of the node that it dials.
type path struct{ from, to string }

// Injector applies faults to the nodes of a process.
type Injector struct {
	host       simhost.Host // immutable
	repeatable bool         // immutable
	parent     *pipe        // immutable; nil unless the injector is from NewChild

	mu           sync.Mutex
	state        State
	loss         *loss                   // from loseNext; may be nil
	losses       int                     // how many there have been
	delayed      *loss                   // in a child: the last loss that keeps its requests; may be nil
	turnedAway   map[sharding.Shard]bool // failed shards that have turned a request away
	refusedWrite bool                    // full disks have refused a write
	links        map[path]*netfault.Link
	leaders      map[string]Leader // by the node's address
	children     map[string]*Child // by the node's address

	// Links cost processor time, so a child dials directly until the first fault of the network.
	direct      bool
	directConns []weak.Pointer[net.TCPConn]
}

// NewInjector returns an injector without faults.
func NewInjector() *Injector {
	return &Injector{
		turnedAway: make(map[sharding.Shard]bool), links: make(map[path]*netfault.Link), leaders: make(map[string]Leader),
		children: make(map[string]*Child),
	}
}

// NewSimulated returns an injector that puts one node on a simulated machine.
func NewSimulated(host simhost.Host) *Injector {
	in := NewInjector()
	in.host = host
	return in
}

// NewRepeatable returns an injector for a cluster that lives as long as one test. It counts its buckets from 1, so
// that a key has the same shard in every run.
func NewRepeatable() *Injector {
	in := NewInjector()
	in.repeatable = true
	return in
}

// Repeatable reports whether the injector is from NewRepeatable. The injector may be nil.
func (in *Injector) Repeatable() bool { return in != nil && in.repeatable }

// Host returns the node's machine. The injector may be nil.
func (in *Injector) Host() simhost.Host {
	if in == nil {
		return simhost.Host{}
	}
	return in.host
}

// Close ends all connections. Close the nodes first.
func (in *Injector) Close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, l := range in.links {
		l.Close()
	}
}

// Change edits the state. It is in force when Change returns.
func (in *Injector) Change(edit func(*State)) {
	in.mu.Lock()
	defer in.mu.Unlock()
	edit(&in.state)
	for p, l := range in.links {
		l.Set(in.state.condition(p))
	}

	if len(in.state.Isolated)+len(in.state.Delays) == 0 {
		return
	}
	for _, pointer := range in.directConns {
		if conn := pointer.Value(); conn != nil {
			_ = conn.Close() // its node dials again, over a link
		}
	}
	in.direct, in.directConns = false, nil
}

// current returns the faults in force. The loss may be nil. Edits only append to the state's slices, so these stay valid.
func (in *Injector) current() (State, *loss) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.state, in.loss
}

// heal ends all faults.
func (in *Injector) heal() {
	in.Change(func(s *State) {
		*s = State{}
		in.loss = nil
		in.refusedWrite = false
		clear(in.turnedAway)
	})
}

// Dial opens a TCP connection from one node to another.
func (in *Injector) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	in.mu.Lock()
	direct := in.direct
	in.mu.Unlock()
	if !direct {
		return in.link(path{from, to}).Dial(ctx, to)
	}

	conn, err := new(net.Dialer).DialContext(ctx, "tcp", to)
	if err != nil {
		return nil, err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.direct {
		return nil, errors.Join(errors.New("a fault of the network has begun"), conn.Close())
	}
	in.directConns = slices.DeleteFunc(in.directConns, func(p weak.Pointer[net.TCPConn]) bool { return p.Value() == nil })
	in.directConns = append(in.directConns, weak.Make(conn.(*net.TCPConn)))
	return conn, nil
}

func (in *Injector) link(p path) *netfault.Link {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.links[p] == nil {
		in.links[p] = netfault.NewLink()
		in.links[p].Set(in.state.condition(p))
	}
	return in.links[p]
}

// Separates reports whether a partition lies between two nodes.
func (in *Injector) Separates(from, to string) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.state.condition(path{from, to}).Cut
}

// DisksFull reports whether all disks count as full.
func (in *Injector) DisksFull() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.state.DisksFull
}

// Leader is a node's access to its shards. Its methods fail unless the node leads the shard. Times are
// in milliseconds.
type Leader interface {
	ShardTime(ctx context.Context, s sharding.Shard) (uint64, error)
	// AdvanceTime commits a time, unless the shard is past it. So it can safely be repeated on a new leader.
	AdvanceTime(ctx context.Context, s sharding.Shard, to uint64) error
	Propose(ctx context.Context, s sharding.Shard, commands [][]byte) (Wait, error)
}

// Share makes a node's shards available, until withdraw is called.
func (in *Injector) Share(node string, l Leader) (withdraw func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.leaders[node] = l
	return func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		delete(in.leaders, node)
	}
}

// Leader returns what a node has shared, or nil if the node does not run.
func (in *Injector) Leader(node string) Leader {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.leaders[node]
}

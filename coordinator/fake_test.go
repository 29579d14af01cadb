package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const testBucket = 7

// fakeCluster is a cluster as a coordinator sees it. Its nodes answer requests, or fail to. The
// data is one map in memory, written by state machines that know sessions (machine_test.go). It
// records what was sent and what was applied.
type fakeCluster struct {
	fetchMap   func(ctx context.Context, epoch uint64) (*sharding.Map, error) // nil: the newest map
	enter      func(ctx context.Context, node sharding.NodeID)                // called for each request before anything else
	newClient  func(ctx context.Context) error                                // called before a client gets its ID
	deleted    func()                                                         // called after each deletion of a bucket; may be nil
	pageKeys   int                                                            // most keys in the answer to a part; 0: all
	slowly     time.Duration                                                  // delay of each answer
	slowUntil  time.Time                                                      // when that delay ends; zero: never
	delays     map[sharding.Shard]time.Duration                               // a request with parts for these shards waits for the slowest
	leaderless map[sharding.Shard]bool                                        // shards without a majority
	full       bool                                                           // shards refuse commands that add data
	separates  sharding.Shard                                                 // refuses parts that combine calls; 0: none
	noCancel   bool                                                           // the format version has no cancellations
	hurry      int                                                            // requests between late copies; 0: none

	mu         sync.Mutex
	m          *sharding.Map
	shown      *sharding.Map                    // without the child of a shard that has just been split; nil: m
	rerouting  map[sharding.NodeID]*Coordinator // coordinators of nodes that have rerouted requests
	hidesChild bool                             // requests never make the map show a split
	leads      int                              // which replica of each shard leads
	data       map[string]string                // the pairs in testBucket
	fates      map[sharding.NodeID][]fate       // fates of the next requests to each node
	always     fate                             // after those in fates
	requests   []seen
	machines   map[machineKey]*machine
	versions   map[string]uint64 // version of each key in data; 0 for keys that a test has set directly
	index      uint64            // index of the newest entry
	applied    []write           // in order
	exposed    map[string]bool   // keys that the caller must regard as possibly written
	forgot     bool              // a state machine has reported a call as forgotten
	healed     bool              // coordinating nodes don't fail any more
	lossy      bool              // an answer of a coordinating node was lost, so any key may have been written
	late       []copied          // commands in transit that arrive some time later
	clients    uint64            // assigned client IDs
	nodes      []wire.NodeRequest
	buckets    []string // names; a bucket's ID is its position, beginning with 1
	problems   []error  // requests that a node must never receive
}

// seen is a request that arrived at a node.
type seen struct {
	node sharding.NodeID
	at   time.Time
	q    *wire.Request
}

// copied is a command in transit.
type copied struct {
	shard sharding.Shard
	bytes []byte
}

// write is one key of a write, by which tests identify it.
type write struct{ key, value string }

// count returns how often a write was applied.
func (f *fakeCluster) count(w write) (n int) {
	for _, a := range f.applied {
		if a == w {
			n++
		}
	}
	return n
}

// clusterSize is the size of a fake cluster. replicas is per shard.
type clusterSize struct{ nodes, shards, replicas int }

func newFake(size clusterSize) *fakeCluster {
	f := &fakeCluster{
		data:     make(map[string]string),
		fates:    make(map[sharding.NodeID][]fate),
		machines: make(map[machineKey]*machine),
		versions: make(map[string]uint64),
	}
	f.m = foundMap(1, size)
	f.exposed = make(map[string]bool)
	return f
}

func foundMap(epoch uint64, size clusterSize) *sharding.Map {
	all := make([]sharding.Node, size.nodes)
	for i := range all {
		all[i] = sharding.Node{ID: sharding.NodeID(fmt.Sprintf("n%d", i+1)), Addr: fmt.Sprintf("host:%d", i+1)}
	}
	m, err := sharding.Found(1, all, size.shards, size.replicas)
	if err != nil {
		panic(err)
	}
	m.Epoch = epoch
	return m
}

func (f *fakeCluster) config(self sharding.NodeID) Config {
	serve := func(ctx context.Context, method byte, request []byte) ([]byte, error) {
		return f.call(ctx, self, method, request)
	}
	return Config{Self: self, Serve: serve, Read: readVia(serve), Call: f.call, FetchMap: f.fetch}
}

// user is a client's access to a cluster: a reader and a session.
type user struct {
	reader
	*Session
}

// reader is a Coordinator or a Through.
type reader interface {
	GetMany(ctx context.Context, bucket uint64, keys []string) ([]*kv.Pair, error)
	GetVersion(ctx context.Context, bucket uint64, key string) ([]byte, uint64, bool, error)
	Exists(ctx context.Context, bucket uint64, keys []string) ([]bool, error)
	List(ctx context.Context, bucket, cursor uint64) ([]string, uint64, error)
	ListFiltered(ctx context.Context, bucket, cursor uint64, f wire.Filter) (wire.Page, error)
}

// client returns the access of a client that calls nodes directly.
func (f *fakeCluster) client(limits kv.Limits) user {
	c := f.coordinator(limits)
	return user{c, c.NewSession()}
}

// through returns the access of a client that sends its batches through nodes, each call through
// the next one.
func (f *fakeCluster) through(limits kv.Limits, fates []fate, nodes ...*Coordinator) user {
	t := f.coordinator(limits).Through((&between{f: f, nodes: nodes, fates: fates}).call)
	return user{t, t.NewSession()}
}

func (f *fakeCluster) coordinator(limits kv.Limits) *Coordinator { return f.node("", limits) }

// node returns the coordinator of a node, or that of a client if self is empty.
func (f *fakeCluster) node(self sharding.NodeID, limits kv.Limits) *Coordinator {
	cfg := f.config(self)
	cfg.Limits = limits
	c, err := New(cfg)
	if err != nil {
		panic(err)
	}
	return c
}

func (f *fakeCluster) fetch(ctx context.Context, epoch uint64) (*sharding.Map, error) {
	if f.fetchMap != nil {
		return f.fetchMap(ctx, epoch)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.m.Epoch <= epoch {
		return nil, nil
	}
	return f.visible(), nil
}

// visible returns the map that clients get.
func (f *fakeCluster) visible() *sharding.Map { return cmp.Or(f.shown, f.m) }

// publish completes a split: all clients get its map.
func (f *fakeCluster) publish() {
	if f.shown != nil {
		next := *f.m
		next.Epoch++
		f.m, f.shown = &next, nil
	}
}

// will sets the fates of the next requests to a node.
func (f *fakeCluster) will(node sharding.NodeID, fates ...fate) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fates[node] = append(f.fates[node], fates...)
}

func (f *fakeCluster) next(node sharding.NodeID) fate {
	fates := f.fates[node]
	if len(fates) == 0 {
		return f.always
	}
	f.fates[node] = fates[1:]
	return fates[0]
}

// informed tells a coordinator the leaders. They are spread, whereas it first asks one node for all shards of a copyset.
func (f *fakeCluster) informed(c *Coordinator) *Coordinator {
	c.UseMap(f.m)
	for _, g := range f.m.Groups {
		c.router.Current().SetLeader(g.Shard, f.leader(g.Shard))
	}
	return c
}

func (f *fakeCluster) leader(s sharding.Shard) sharding.NodeID {
	replicas := f.m.Group(s).Replicas
	return replicas[f.leads%len(replicas)]
}

// change replaces the map with one that prefers other replicas. The shards stay the same.
func (f *fakeCluster) change() {
	f.publish()
	next := *f.m
	next.Epoch++
	next.Groups = slices.Clone(f.m.Groups)
	for i := range next.Groups {
		r := slices.Clone(next.Groups[i].Replicas)
		next.Groups[i].Replicas = append(r[1:], r[0])
	}
	f.m = &next
}

// splitShard splits the widest shard. The new one knows the same sessions.
func (f *fakeCluster) splitShard() {
	f.beginSplit()
	f.publish()
}

// beginSplit splits the widest shard, but the map does not show it yet.
func (f *fakeCluster) beginSplit() {
	f.publish()
	widest, middle := f.m.Widest()
	reserved, err := f.m.WithReserved(widest, middle)
	if err != nil { // there are too many shards already
		f.change()
		return
	}
	m, err := reserved.WithPublished(widest, f.index)
	if err != nil {
		panic(err)
	}
	for key, known := range maps.Clone(f.machines) {
		if key.shard == widest {
			f.machines[machineKey{sharding.Shard(len(m.Groups)), key.client}] = known.clone()
		}
	}
	m.Epoch = reserved.Epoch
	f.m, f.shown = m, reserved
}

// refound replaces the map with one that has other lanes, unless shards have been split: then the lanes
// are part of the map.
func (f *fakeCluster) refound() {
	if f.m.Lanes > 0 {
		f.change()
		return
	}
	shards := len(f.m.Groups)%5 + 1
	f.m = foundMap(f.m.Epoch+1, clusterSize{nodes: len(f.m.Nodes), shards: shards, replicas: len(f.m.Groups[0].Replicas)})
}

// seenBy returns the requests for parts that arrived at a node, or at all nodes if node is "".
func (f *fakeCluster) seenBy(node sharding.NodeID) []seen {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []seen
	for _, s := range f.requests {
		if node == "" || s.node == node {
			out = append(out, s)
		}
	}
	return out
}

// callsIn returns from how many calls a request contains commands.
func callsIn(q *wire.Request) int {
	calls := make(map[uint64]bool)
	for _, c := range commandsOf(q) {
		if w, err := codec.DecodeWrite(c.bytes); err == nil {
			calls[w.Origin.Seq] = true
		}
	}
	return len(calls)
}

// callsSeen returns the number of calls in each request that arrived.
func (f *fakeCluster) callsSeen() (calls []int) {
	for _, s := range f.seenBy("") {
		calls = append(calls, callsIn(s.q))
	}
	return calls
}

// commandsSeen returns the number of commands that arrived.
func (f *fakeCluster) commandsSeen() (n int) {
	for _, s := range f.seenBy("") {
		n += len(commandsOf(s.q))
	}
	return n
}

// join makes a client's writes wait for each other.
func join(u user) {
	u.reader.(*Coordinator).writes.AtOnce = 1
}

// arrive delivers all copies in transit.
func (f *fakeCluster) arrive() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.late {
		f.apply(c, kv.CodeOK)
	}
	f.late = nil
}

// heal ends all faults.
func (f *fakeCluster) heal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.fates)
	f.always, f.healed = served, true
}

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// simMeta stands in for the meta group and its leader. It has a real catalogue, which never fails, and asks the
// leaders of shards for the same steps as package controller.
type simMeta struct {
	c       *simCluster
	note    func(format string, args ...any)
	catalog *fsm.Catalogue
	mu      sync.Mutex // held while a command is applied

	changing atomic.Pointer[func(*simNode, Change)] // if set, a leader calls it right before each configuration change
}

func newSimMeta(c *simCluster, note func(format string, args ...any)) (meta *simMeta, done func()) {
	c.t.Helper()
	store, err := fsm.Open(fsm.Config{Dir: c.newDir()})
	testkit.Must(c.t, err)
	meta = &simMeta{c: c, note: note}
	meta.catalog, err = store.Catalogue()
	testkit.Must(c.t, err)
	testkit.Must(c.t, meta.decide(catalogue.AppendInit(nil, c.m.Load())).Err)
	testkit.Must(c.t, meta.decide(catalogue.AppendRise(nil, kv.SplitsVersion, c.m.Load().Epoch)).Err)
	return meta, func() { testkit.Must(c.t, store.Close()) }
}

// decide applies a command to the catalogue.
func (meta *simMeta) decide(command []byte) fsm.Result {
	meta.mu.Lock()
	defer meta.mu.Unlock()
	r := meta.catalog.Apply([]fsm.Entry{{Index: meta.catalog.Position().Index + 1, Term: 1, Command: command}})[0]
	meta.c.m.Store(meta.catalog.Map())
	return r
}

// step takes the next step of the split, of each move and replacement, and of each deletion of a bucket. It
// returns what is not done yet.
func (meta *simMeta) step() (todo error) {
	m := meta.c.m.Load()
	if g := m.Splitting(); g != nil {
		todo = meta.split(m, g)
	}
	for i := range m.Groups {
		todo = errors.Join(todo, meta.reconfigure(m, &m.Groups[i]))
	}
	if m.Meta.Moving() { // its Raft group is real, but holds no map
		todo = errors.Join(todo, meta.reconfigure(m, &m.Meta))
	}
	dropping, err := meta.catalog.Dropping()
	for _, d := range dropping {
		for _, s := range d.Shards {
			if meta.c.propose(s, kv.AppendDrop(nil, d.Bucket)).Outcome == kv.OutcomeApplied {
				meta.note("shard %d drops bucket %d: %v", s, d.Bucket, meta.decide(catalogue.AppendDropped(nil, d.Bucket, s)).Err)
			}
			todo = errors.Join(todo, fmt.Errorf("shard %d has bucket %d", s, d.Bucket))
		}
	}
	return errors.Join(todo, err)
}

// onLeader calls f on the leader of a shard, whose node may stop meanwhile.
func (meta *simMeta) onLeader(s sharding.Shard, f func(n *simNode, r *Replica) error) error {
	for _, n := range meta.c.all() {
		if r := n.leads(s); r != nil {
			err := errors.New("the node has stopped")
			apart(func() { err = f(n, r) })
			return err
		}
	}
	return fmt.Errorf("shard %d has no leader", s)
}

func (meta *simMeta) split(m *sharding.Map, g *sharding.Group) error {
	return meta.onLeader(g.Shard, func(n *simNode, r *Replica) error {
		splitIndex, did, err := r.Split(context.Background(), g.Child, g.ChildFirst)
		if splitIndex != 0 {
			err = meta.decide(catalogue.AppendPublish(nil, m.Epoch, g.Shard, splitIndex)).Err
		}
		if err == nil {
			meta.note("%s splits %d off %d: %d %q", n.self.ID, g.Child, g.Shard, splitIndex, did)
		}
		return errors.Join(fmt.Errorf("shard %d splits", g.Shard), err)
	})
}

func (meta *simMeta) reconfigure(m *sharding.Map, g *sharding.Group) error {
	var want []raft.ServerID
	for _, id := range g.Nodes() {
		if node, _ := m.Node(id); id != g.Removing {
			want = append(want, datadir.ServerOf(node))
		}
	}
	return meta.onLeader(g.Shard, func(n *simNode, r *Replica) error {
		did, err := r.Reconfigure(context.Background(), want, func(ctx context.Context, have []raft.Server, c Change) (string, error) {
			unready := func(id raft.ServerID) bool {
				p, err := n.Progress(ctx, id, g.Shard)
				return err != nil || p.Newcomer && (c.Op != raft.AddNonvoter || id != c.Server)
			}
			voters := c.VotersAfter(have)
			ready := slices.DeleteFunc(slices.Clone(voters), unready)
			switch {
			case len(ready) <= len(voters)/2 || c.Op != raft.RemoveServer && unready(c.Server):
				return "", fmt.Errorf("%s waits: only %s are ready", c, ready)
			case c.Op == raft.RemoveServer && c.Server == r.self:
				return "handing over", r.HandOver(ctx, ready[0])
			}
			if changing := meta.changing.Load(); changing != nil {
				(*changing)(n, c)
			}
			return "", nil
		})
		if did == "" && err == nil && g.Moving() {
			did, err = "moved", meta.decide(catalogue.AppendMoved(nil, m.Epoch, g.Shard)).Err
		}
		if did != "" {
			meta.note("%s reconfigures %d: %s: %v", n.self.ID, g.Shard, did, err)
			err = errors.Join(errors.New(did), err)
		}
		if err != nil {
			return fmt.Errorf("shard %d: %w", g.Shard, err)
		}
		return nil
	})
}

// move begins to move a shard from a node to the spare one.
func (meta *simMeta) move(s sharding.Shard, from *simNode) {
	meta.c.t.Helper()
	to := meta.c.spare(s)
	mv := sharding.Move{Shard: s, Adding: to.self.ID, Removing: from.self.ID}
	testkit.Must(meta.c.t, meta.decide(catalogue.AppendMove(nil, meta.c.m.Load().Epoch, mv)).Err)
	meta.c.revive(to)
}

// spare returns a node that does not have a shard.
func (c *simCluster) spare(s sharding.Shard) *simNode {
	m := c.m.Load()
	return c.node(m.Nodes[slices.IndexFunc(m.Nodes, func(n sharding.Node) bool { return !m.Group(s).Holds(n.ID) })].ID)
}

// fill creates a bucket with pairs in all parts of the only shard.
func (meta *simMeta) fill(name string) (id uint64) {
	meta.c.t.Helper()
	r := meta.decide(catalogue.AppendCreateBucket(nil, name))
	testkit.Must(meta.c.t, r.Err)
	var pairs []kv.Pair
	for _, key := range filledKeys() {
		pairs = append(pairs, kv.Pair{Key: key, Value: []byte(name)})
	}
	if got := meta.c.propose(parentShard, kv.AppendSet(nil, kv.Origin{}, r.Value, pairs)); got.Outcome != kv.OutcomeApplied {
		meta.c.t.Fatalf("fill bucket %s: %+v", name, got)
	}
	return r.Value
}

func filledKeys() (keys []string) {
	for i := range 32 {
		keys = append(keys, fmt.Sprint("filled ", i))
	}
	return keys
}

// checkBucket checks that all replicas have the pairs of a filled bucket, or none if it was deleted.
func (meta *simMeta) checkBucket(name string, id uint64) {
	t, m := meta.c.t, meta.c.m.Load()
	t.Helper()
	_, exists, err := meta.catalog.Bucket(name)
	testkit.Must(t, err)
	for _, key := range filledKeys() {
		s := m.ShardOfKey(id, key)
		for _, node := range m.Group(s).Replicas {
			var got string
			err := meta.c.node(node).set.Get(s).data.Get(id, []string{key}, func(_ int, p fsm.Pair) error {
				got = string(p.Value)
				return nil
			})
			if exists && (err != nil || got != name) || !exists && !errors.Is(err, kv.ErrNoSuchStore) {
				t.Fatalf("bucket %s (exists: %t), shard %d on %s: %q is %q, %v", name, exists, s, node, key, got, err)
			}
		}
	}
}

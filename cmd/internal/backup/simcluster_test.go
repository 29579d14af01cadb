package backup

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	simBucket = 1
	simShards = 4
	simKeys   = 400
	simTTL    = 1000 * time.Hour
)

// simCluster is a source with one bucket, in virtual time. It remembers when each write was made.
type simCluster struct {
	shift time.Duration // the lead of the true time over virtual time, which begins in the year 2000
	nodes *sharding.Map

	mu        sync.Mutex // guards the fields below
	rand      *rand.Rand
	shards    [simShards]simShard
	catalogue *client.Catalogue
	revisions []Moment        // the moment of each catalogue, whose user is named after its index
	skews     []time.Duration // the error of the backup process's wall clock, and then of each node's
	timeless  bool            // whether the nodes are too old to report their time
	silent    int             // the number of status calls that no node will answer
	failing   bool            // whether some requests fail or are slow
	reported  Moment          // the latest restorable moment that a backup process has reported
}

type simShard struct {
	log     []simWrite // the entry with index i is log[i-1]
	dropped uint64     // the index up to which changes are gone
	term    uint64
	origin  Moment // the moment at which shard time was 0, by this term's clock
	dead    bool
}

type simWrite struct {
	at Moment
	wire.ShardChange
}

func newSimCluster(seed uint64) *simCluster {
	c := &simCluster{
		shift: time.Until(processStart.Truncate(time.Second)),
		nodes: &sharding.Map{Cluster: 1, Epoch: 1, Replicas: 3},
		rand:  rand.New(rand.NewPCG(seed, 1)),
		skews: make([]time.Duration, 4),
	}
	const width = sharding.Slots / simShards
	for i := range c.shards {
		slots := sharding.Range{First: uint16(i * width), Last: uint16((i+1)*width - 1)}
		c.nodes.Groups = append(c.nodes.Groups, sharding.Group{Shard: sharding.Shard(i + 1), Range: slots})
		c.shards[i] = simShard{term: 1, origin: c.now() - 1000}
	}
	c.changeUser()
	for range simKeys / 4 {
		c.write()
	}
	return c
}

// now returns the true time.
func (c *simCluster) now() Moment { return MomentOf(time.Now().Add(c.shift)) }

// wall returns the time of the backup process's machine.
func (c *simCluster) wall() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.shift + c.skews[0])
}

func (c *simCluster) locked(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *simCluster) shardOf(key string) int {
	return int(c.nodes.GroupOf(sharding.SlotOf(sharding.Hash(simBucket, []byte(key)))).Shard) - 1
}

// write sets or deletes a random key.
func (c *simCluster) write() {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := fmt.Sprint("k", c.rand.IntN(simKeys))
	s := &c.shards[c.shardOf(key)]
	if s.dead {
		return
	}
	w := simWrite{at: c.now()}
	w.Term, w.Time = s.term, uint64(w.at-s.origin)
	w.Bucket, w.Key = simBucket, []byte(key)
	w.Deleted = c.rand.IntN(4) == 0
	if !w.Deleted {
		w.Value = fmt.Append(nil, len(s.log))
		w.Left = c.rand.Uint64N(2) * uint64(simTTL.Milliseconds())
	}
	s.log = append(s.log, w)
}

func (c *simCluster) changeUser() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catalogue = &client.Catalogue{
		Buckets: []coordinator.StoredBucket{{Name: "b", ID: simBucket}},
		Users:   []coordinator.StoredUser{{Name: fmt.Sprint(len(c.revisions))}},
	}
	c.revisions = append(c.revisions, c.now())
}

// state returns the last write of each key that exists at an index.
func (s *simShard) state(index int) map[string]simWrite {
	state := make(map[string]simWrite)
	for _, w := range s.log[:index] {
		state[string(w.Key)] = w
	}
	maps.DeleteFunc(state, func(_ string, w simWrite) bool { return w.Deleted })
	return state
}

func (s *simShard) timeAt(index uint64) uint64 {
	if index == 0 {
		return 0
	}
	return s.log[index-1].Time
}

// serve calls answer under the lock, between the delays of a request and its response.
func (c *simCluster) serve(ctx context.Context, shard sharding.Shard, answer func()) error {
	c.mu.Lock()
	limit := 5 * time.Millisecond
	if c.failing {
		limit = 200 * time.Millisecond
	}
	there, back := simDuration(c.rand, 0, limit), simDuration(c.rand, 0, limit)
	failed := c.failing && c.rand.IntN(3) == 0
	c.mu.Unlock()
	wait.For(ctx, there)
	c.locked(func() {
		failed = failed || shard != sharding.Meta && c.shards[shard-1].dead
		if !failed {
			answer()
		}
	})
	if !wait.For(ctx, back) || failed {
		return fmt.Errorf("%w: shard %d", kv.ErrUnavailable, shard)
	}
	return nil
}

func simDuration(r *rand.Rand, shortest, longest time.Duration) time.Duration {
	return shortest + time.Duration(r.Int64N(int64(longest-shortest)))
}

func (c *simCluster) Nodes(ctx context.Context) (*sharding.Map, error) {
	return c.nodes, c.serve(ctx, sharding.Meta, func() {})
}

func (c *simCluster) Status(context.Context) ([]client.Status, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]client.Status, len(c.skews)-1)
	if c.silent > 0 {
		c.silent--
		return all, nil
	}
	for i := range all {
		all[i] = client.Status{Status: &coordinator.NodeStatus{}, Sent: time.Now(), Received: time.Now()}
		if !c.timeless {
			all[i].Status.Time = time.Now().Add(c.shift + c.skews[i+1])
		}
	}
	return all, nil
}

func (c *simCluster) Catalogue(ctx context.Context) (*client.Catalogue, error) {
	current, _, err := c.PollCatalogue(ctx, nil, time.Time{})
	return current, err
}

func (c *simCluster) PollCatalogue(
	ctx context.Context, _ *client.Catalogue, restorable time.Time,
) (current *client.Catalogue, sent time.Time, err error) {
	sent = time.Now()
	err = c.serve(ctx, sharding.Meta, func() {
		current = c.catalogue
		if !restorable.IsZero() {
			c.reported = MomentOf(restorable.Add(c.shift))
		}
	})
	return current, sent, err
}

func (*simCluster) KeepChanges(context.Context, wire.KeepRequest, func(*wire.TermClocks)) {}

func (c *simCluster) ReadChanges(ctx context.Context, q wire.ChangeRequest) (*wire.ChangePage, error) {
	const maxChanges = 8
	page := &wire.ChangePage{Cluster: c.nodes.Cluster, Sent: time.Now()}
	err := c.serve(ctx, q.Shard, func() {
		if q.Shard == sharding.Meta { // it keeps no undo records
			page.Term, page.Now, page.Gone = 1, uint64(c.now()), true
			return
		}
		s := &c.shards[q.Shard-1]
		last := uint64(len(s.log))
		page.Term, page.Now = s.term, uint64(c.now()-s.origin)
		page.Next = last
		page.Gone = q.After < s.dropped || q.After > last
		if !page.Gone {
			page.AfterTime = s.timeAt(q.After)
			page.Next = min(last, q.After+maxChanges)
			for _, w := range s.log[q.After:page.Next] {
				page.Changes = w.Append(page.Changes)
			}
		}
		page.NextTime = s.timeAt(page.Next)
		page.Complete = page.Next == last
	})
	page.Received = time.Now()
	return page, err
}

type simScan struct {
	index uint64
	pairs []client.ScannedPair
}

func (c *simCluster) scan(ctx context.Context, _ *sharding.Map, shard sharding.Shard) (scan, error) {
	var state map[string]simWrite
	s := &simScan{}
	err := c.serve(ctx, shard, func() {
		s.index = uint64(len(c.shards[shard-1].log))
		state = c.shards[shard-1].state(int(s.index))
	})
	for _, key := range slices.Sorted(maps.Keys(state)) {
		w := state[key]
		expires := expiry(w.at+MomentOf(c.wall())-c.now(), w.Left)
		s.pairs = append(s.pairs, client.ScannedPair{Bucket: simBucket, Key: w.Key, Value: w.Value, Expires: expires})
	}
	return s, err
}

func (s *simScan) Index() uint64 { return s.index }

func (*simScan) Node() sharding.NodeID { return "" }

func (*simScan) Close() {}

// Next is slow, so that writes and faults overlap with full backups.
func (s *simScan) Next(ctx context.Context, _ int) ([]client.ScannedPair, error) {
	wait.For(ctx, 1500*time.Millisecond)
	page := s.pairs
	s.pairs = nil
	return page, ctx.Err()
}

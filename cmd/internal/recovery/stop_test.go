package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/sharding"
)

// examineUpTo examines directories, and stops one shard before an entry.
func examineUpTo(t *testing.T, dirs []string, s sharding.Shard, stop uint64) (*Plan, error) {
	p, err := Examine(t.Context(), dirs, Options{StopBefore: map[sharding.Shard]uint64{s: stop}}, &Progress{})
	if err == nil {
		t.Cleanup(func() { testkit.Must(t, p.Close()) })
	}
	return p, err
}

// leftOut reports whether a stop must leave out an entry: it is at or after the stop, or its shard descends from
// such an entry.
func (c *simCluster) leftOut(s sharding.Shard, index uint64, stopped sharding.Shard, stop uint64) bool {
	if s == stopped || s == sharding.Meta {
		return s == stopped && index >= stop
	}
	return c.leftOut(c.shards[s].parent, c.shards[s].splitIndex, stopped, stop)
}

// wantStopped builds the new cluster, and checks that it lacks exactly the writes that a stop leaves out.
func (c *simCluster) wantStopped(p *Plan, stopped sharding.Shard, stop uint64) {
	c.t.Helper()
	missing := slices.Concat(slices.Collect(maps.Values(c.missing(p)))...)
	for _, w := range c.acked {
		if got, want := slices.Contains(missing, w), c.leftOut(w.shard, w.index, stopped, stop); got != want {
			c.t.Errorf("stopped before %d:%d, %+v is missing: %v, want %v", stopped, stop, w, got, want)
		}
	}
	for _, s := range p.Shards[1:] {
		if want := c.leftOut(s.Shard, stop, stopped, stop); (s.StopBefore == stop) != want || want && s.Complete {
			c.t.Errorf("stopped before %d:%d, got %+v, want it stopped and incomplete: %v", stopped, stop, s, want)
		}
	}
}

func TestStopBefore(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	all := []int{n1, n2, n3}
	next := func(c *simCluster) uint64 { return c.shards[1].end() + 1 }
	for _, story := range []struct {
		name    string
		tell    func(c *simCluster) (stop uint64) // of shard 1
		shards  int                               // in the new cluster, with the meta group
		refusal string
	}{
		{name: "right after the state", tell: func(c *simCluster) uint64 {
			stop := next(c)
			c.write(shard1, all...)
			return stop
		}, shards: 2},
		{name: "one store has applied the entry, and another's log leads to it", tell: func(c *simCluster) uint64 {
			c.write(shard1, all...)
			stop := next(c)
			c.write(shard1, all...)
			c.compact(n1, shard1, keepNoEntry)
			return stop
		}, shards: 2},
		{name: "all stores have applied the entry", tell: func(c *simCluster) uint64 {
			stop := next(c)
			c.write(shard1, all...)
			for n := range 3 {
				c.flush(n)
			}
			return stop
		}, refusal: "has already applied that entry"},
		{name: "the only older state is too old", tell: func(c *simCluster) uint64 {
			c.write(shard1, n2, n3)
			stop := next(c)
			c.write(shard1, n2, n3)
			c.compact(n2, shard1, keepNoEntry)
			c.compact(n3, shard1, keepNoEntry)
			return stop
		}, refusal: "can only stop it before entry 5"},
		{name: "no such entry", tell: next, refusal: "its last entry in these directories is 4"},
		{name: "a child from before the stop keeps its writes", tell: func(c *simCluster) uint64 {
			child := c.split(shard1, all...)
			stop := next(c)
			c.write(shard1, all...)
			c.write(child, all...)
			return stop
		}, shards: 3},
		{name: "a child and a grandchild from after the stop lose theirs", tell: func(c *simCluster) uint64 {
			stop := next(c)
			c.write(shard1, all...)
			c.write(c.split(shard1, all...), all...)
			c.write(c.split(shard2, all...), all...)
			c.flush(0)
			return stop
		}, shards: 4},
		{name: "the split itself cannot be applied", tell: func(c *simCluster) uint64 {
			stop := next(c)
			c.commit(1, raft.LogCommand, c.splitCommand(1), all)
			return stop
		}, shards: 2},
		{name: "before the stop, a log that lost an election has a later term", tell: func(c *simCluster) uint64 {
			c.nodes[0].replicas[1].uncommitted = []*raft.Log{{Index: next(c), Term: 3, Data: c.stray(1)}}
			c.write(shard1, n2, n3)
			c.shards[1].term = 4
			stop := next(c)
			c.write(shard1, n2, n3)
			return stop
		}, shards: 2},
	} {
		t.Run(story.name, func(t *testing.T) {
			t.Parallel()
			c := newSimCluster(t, 3)
			c.fill()
			stop := story.tell(c)
			c.crash(false)
			p, err := examineUpTo(t, c.dirs(all...), 1, stop)
			if story.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), story.refusal) {
					t.Fatalf("got %v, want %q", err, story.refusal)
				}
				return
			}
			testkit.Must(t, err)
			if s := p.Shards[1]; len(p.Shards) != story.shards || s.Last.Index != stop-1 || uint64(s.LeftOut) != c.shards[1].end()-stop+1 {
				t.Errorf("got %d shards with %+v, want %d, and entries %d to %d left out", len(p.Shards), s, story.shards, stop, c.shards[1].end())
			}
			c.wantStopped(p, 1, stop)
		})
	}
}

// TestSimRecoveryStops stops a random history before a random entry. Unless stores have applied it, the new cluster
// has exactly the writes before it.
func TestSimRecoveryStops(t *testing.T) {
	testkit.Slow(t)
	sim.Run(t, 2, nil, func(t *testing.T, seed *sim.Seed) {
		r := seed.Source("history")
		c := newSimCluster(t, 3+r.IntN(2))
		c.fill()
		for range 3 + r.IntN(16) {
			c.randomStep(r)
		}
		s := c.shards[1+r.IntN(len(c.shards)-1)]
		c.write(s.number, s.voters...)
		stop := max(s.splitIndex+1+r.Uint64N(uint64(len(s.log))), 2)
		c.crash(r.IntN(2) == 0)
		p, err := examineUpTo(t, c.dirs(n1, n2, n3, len(c.nodes)-1)[:len(c.nodes)], s.number, stop)
		if err != nil && strings.Contains(err.Error(), "has already applied that entry") {
			return
		}
		testkit.Must(t, err)
		c.wantStopped(p, s.number, stop)
	})
}

// TestStopTheMetaGroup: the creation of a bucket is left out, but its pairs are not.
func TestStopTheMetaGroup(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *cluster.Config) { cfg.Shards, cfg.AutoSplit = 1, "off" })
		early, late := pairs(3, "early"), pairs(3, "late")
		testkit.Must(t, create(t, c.client(), "early").SetMany(t.Context(), early))
		_, lateID := create(t, c.client(), "late").ID()
		testkit.Must(t, bucket(t, c.client(), "late").SetMany(t.Context(), late))
		c.Stop(0)
		node, err := cluster.OpenStopped(c.Configs[0].DataDir)
		testkit.Must(t, err)
		last := make(map[sharding.Shard]uint64) // the last write by a client
		testkit.Must(t, node.ReadLog(func(s sharding.Shard, e *cluster.StoppedEntry) error {
			if byClient(e.Command) {
				last[s] = e.Index
			}
			return nil
		}))
		testkit.Must(t, node.Close())

		if _, err := examineUpTo(t, c.dirs(n1), 2, 5); err == nil || !strings.Contains(err.Error(), "shards 0 to 1") {
			t.Errorf("got %v, want that there is no shard 2", err)
		}
		p, err := examineUpTo(t, c.dirs(n1), 1, last[1])
		testkit.Must(t, err)
		if s := p.Shards[1]; s.LeftOutKinds[codec.KindSet.String()] != 1 || !slices.Equal(s.LeftOutBuckets, []string{"late"}) ||
			!slices.Equal(s.LeftOutKeys, []string{"late-0", "late-1", "late-2"}) {
			t.Errorf("got %+v, want the set of the late pairs", s)
		}

		p, err = examineUpTo(t, c.dirs(n1), sharding.Meta, last[sharding.Meta])
		testkit.Must(t, err)
		if s := p.Shards[sharding.Meta]; s.Complete || s.LeftOutKinds[codec.KindNumbered.String()] != 1 {
			t.Errorf("got %+v, want an incomplete meta group without the creation of a bucket", s)
		}
		cl := build(t, p, "new", []string{testcluster.FreeAddr(t)}).client()
		expect(t, bucket(t, cl, "early"), early, nil)
		expect(t, bucket(t, cl, fmt.Sprint("recovered-", lateID)), late, nil)
		// The shard remembers the writes of a client whose ID was left out. No new client may get that ID.
		fresh := pairs(3, "fresh")
		testkit.Must(t, bucket(t, cl, "early").SetMany(t.Context(), fresh))
		expect(t, bucket(t, cl, "early"), fresh, nil)
	})
}

package recovery

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// Names for the arguments of simCluster's methods. Nodes are passed by their index.
const (
	n1 = iota
	n2
	n3
	n4
	n5
)

const (
	shard1 sharding.Shard = 1
	shard2 sharding.Shard = 2
)

// How many entries a log keeps before a snapshot.
const (
	keepNoEntry  = 0
	keepOneEntry = 1
)

// In each story, one shard must be called complete or not, and must have all acknowledged writes or not.
func TestWhatIsComplete(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	damageTables := func(c *simCluster, n int) {
		flipEach(c.t, filepath.Join(c.nodes[n].dir, "store", "*.sst"), func(used int) int { return used / 2 })
	}
	for _, story := range []struct {
		name          string
		nodes         int
		tell          func(c *simCluster) (dirs []string)
		shard         sharding.Shard
		complete, all bool
	}{
		{name: "a child continues the parent of another directory", nodes: 3, tell: func(c *simCluster) []string {
			c.fill()
			c.write(c.split(shard1, n1, n2, n3), n2, n3)
			c.crash(false)
			damageTables(c, n2)
			return c.dirs(n1, n2)
		}, shard: 2, complete: true, all: true},
		{name: "so does a grandchild, and the other directory has neither split", nodes: 3, tell: func(c *simCluster) []string {
			c.fill()
			c.write(c.split(shard1, n2, n3), n2, n3)
			c.write(c.split(shard2, n2, n3), n2, n3)
			c.crash(false)
			damageTables(c, n2)
			return c.dirs(n1, n2)
		}, shard: 3, complete: true, all: true},
		{name: "a child continues the state of another directory", nodes: 3, tell: func(c *simCluster) []string {
			c.fill()
			c.write(c.split(shard1, n1, n2, n3), n1, n2, n3)
			c.compact(n1, shard1, keepOneEntry)
			c.compact(n2, shard2, keepOneEntry)
			c.write(shard2, n2, n3)
			c.crash(false)
			damageTables(c, n2)
			testkit.Must(c.t, os.Remove(filepath.Join(c.nodes[1].dir, "votes.db")))
			return c.dirs(n1, n2)
		}, shard: 2, complete: false, all: true},
		{name: "the parent is complete, and its child has moved away", nodes: 5, tell: func(c *simCluster) []string {
			c.write(c.split(shard1, n1, n2, n3), n2, n3)
			c.move(shard2, n2, n4, n1) // n4 replaces n2, and n1 misses that
			c.move(shard2, n3, n5, n1) // n5 replaces n3, and n1 misses that
			c.write(shard2, n4, n5)
			c.crash(false)
			return c.dirs(n1, n2)
		}, shard: 2, complete: false, all: false},
		{name: "nothing leads to the newest log", nodes: 3, tell: func(c *simCluster) []string {
			c.fill()
			c.write(c.split(shard1, n1, n2, n3), n2, n3)
			c.write(shard2, n2, n3)
			c.compact(n2, shard2, keepOneEntry)
			c.crash(false)
			damageTables(c, n2)
			return c.dirs(n1, n2)
		}, shard: 2, complete: false, all: false},
		{name: "the split in the other directory was never committed", nodes: 3, tell: func(c *simCluster) []string {
			c.fill()
			c.fail(shard1, n1, c.stray(1), c.splitCommand(1))
			c.write(shard1, n2, n3)
			c.write(c.split(shard1, n2, n3), n2, n3)
			c.write(shard1, n2, n3)
			c.compact(n2, shard1, keepOneEntry)
			c.crash(false)
			damageTables(c, n2)
			return c.dirs(n1, n2)
		}, shard: 2, complete: false, all: false},
		{name: "snapshots of all nodes have a write that the cluster may have replaced later", nodes: 3, tell: func(c *simCluster) []string {
			c.fail(shard1, n1, c.stray(1))
			c.crash(false)
			return c.dirs(n1, n2, n3)
		}, shard: 1, complete: true, all: true},
		{name: "a voter has dropped its replica, and is joining", nodes: 4, tell: func(c *simCluster) []string {
			c.fill()
			c.move(shard1, n2, n4, n1) // n4 replaces n2, and n1 misses that
			c.write(shard1, n3, n4)
			c.rejoin(1)
			c.crash(false)
			return c.dirs(n1, n2)
		}, shard: 1, complete: false, all: false},
		{name: "the last record of a journal is damaged", nodes: 3, tell: func(c *simCluster) []string {
			c.write(shard1, n2, n3)
			c.crash(false)
			flipEach(c.t, filepath.Join(c.nodes[1].dir, "journal", "*.wal"), func(used int) int { return used - 30 })
			return c.dirs(n1, n2)
		}, shard: 1, complete: false, all: false},
		{name: "an intact copy does not vouch for a damaged one", nodes: 3, tell: func(c *simCluster) []string {
			c.write(shard1, n2, n3)
			c.crash(false)
			damaged := copyOf(c.t, c.nodes[1].dir)
			testkit.Must(c.t, os.Remove(filepath.Join(damaged, "votes.db")))
			return append(c.dirs(n1, n2), damaged)
		}, shard: 1, complete: false, all: true},
	} {
		t.Run(story.name, func(t *testing.T) {
			t.Parallel()
			c := newSimCluster(t, story.nodes)
			p := examine(t, story.tell(c))
			missing := c.missing(p)[story.shard]
			if s := p.Shards[story.shard]; s.Complete != story.complete || (len(missing) == 0) != story.all {
				t.Errorf("got %+v without %v, want complete: %v, with all writes: %v", s, missing, story.complete, story.all)
			}
		})
	}
}

// The most recent parent has split and has no child. An older one still has the child's first pairs.
func TestAChildComesFromAnOlderParent(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := newSimCluster(t, 4)
	for range 4 {
		c.write(shard1, n1, n2, n3)
	}
	c.write(c.split(shard1, n2, n3), n2, n3)
	c.move(shard2, n2, n4, n1) // n4 replaces n2, and n1 misses that
	c.drop(n2, shard2)
	c.compact(n2, shard1, keepOneEntry)
	c.crash(false)
	p := examine(t, c.dirs(n1, n2))
	missing := c.missing(p)[2]
	if s := p.Shards[2]; s.From != c.nodes[0].dir || s.Complete || slices.ContainsFunc(missing, func(w simWrite) bool { return w.shard == 1 }) {
		t.Errorf("got %+v without %v, want all writes from before the split", s, missing)
	}
}

// An entry can be committed after a leader of a later term has proposed another one at its index (figure 8 of the
// Raft paper). One survivor has applied the entry, and the other is that leader.
func TestAnAppliedEntryBeatsALaterTerm(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for name, story := range map[string]struct {
		writes  int      // that only the first survivor has
		terms   []uint64 // terms of the leader's uncommitted entries
		damaged bool     // the first survivor's state and log cannot be used
	}{
		"at the same index":        {writes: 1, terms: []uint64{3}, damaged: false},
		"in a shorter log":         {writes: 2, terms: []uint64{3}, damaged: false},
		"in a longer log":          {writes: 1, terms: []uint64{3, 3}, damaged: false},
		"the earlier entries stay": {writes: 2, terms: []uint64{3}, damaged: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newSimCluster(t, 3)
			c.fill()
			c.write(shard1, n1, n2, n3)
			shared, leader := c.shards[1].end(), c.nodes[1].replicas[1]
			for i, term := range story.terms {
				leader.uncommitted = append(leader.uncommitted, &raft.Log{Index: shared + uint64(i) + 1, Term: term, Data: c.stray(1)})
			}
			for range story.writes {
				c.write(shard1, n1, n3)
			}
			c.compact(n1, shard1, keepOneEntry)
			c.crash(false)
			want := c.shards[1].end()
			if story.damaged {
				flipEach(t, filepath.Join(c.nodes[0].dir, "store", "*.sst"), func(used int) int { return used / 2 })
				want = shared
			}
			p := examine(t, c.dirs(n1, n2))
			missing := slices.DeleteFunc(c.missing(p)[1], func(w simWrite) bool { return w.index > want })
			if s := p.Shards[1]; s.Last.Index != want || s.Last.Term != 2 || s.Committed.Index > want || len(missing) > 0 {
				t.Errorf("got %+v without %v, want the entries of term 2 up to %d", s, missing, want)
			}
		})
	}
}

// A majority may have an entry that is not committed, if a later leader has spread it (figure 8 of the Raft paper).
// If the directories are snapshots, the cluster may have replaced it afterwards, so its version must not be kept.
func TestAnEntrySpreadInALaterTermIsNotCommitted(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for _, later := range []uint64{0, 2} {
		c := newSimCluster(t, 3)
		c.write(shard1, n1, n2, n3)
		s := c.shards[1]
		entry := &raft.Log{Index: s.end() + 1, Term: s.term, Data: c.stray(1)}
		for _, n := range c.nodes[:2] {
			n.replicas[1].uncommitted = []*raft.Log{entry}
		}
		c.crash(false)
		for _, n := range c.nodes[:2] {
			votes, err := raftlog.OpenVotes(raftlog.VotesConfig{Path: filepath.Join(n.dir, "votes.db")})
			testkit.Must(t, err)
			testkit.Must(t, votes.Shard(1).SetUint64([]byte("CurrentTerm"), s.term+later))
			testkit.Must(t, votes.Close())
		}
		got := examine(t, c.dirs(n1, n2)).Shards[1]
		if committed := got.Committed.Index == entry.Index; got.Last.Index != entry.Index || !got.Complete || committed != (later == 0) {
			t.Errorf("%d terms later: got %+v, want a complete shard up to entry %d, committed: %v", later, got, entry.Index, later == 0)
		}
	}
}

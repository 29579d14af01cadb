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

// In each story, one shard must be called complete or not, and must have all acknowledged writes or not.
func TestWhatIsComplete(t *testing.T) {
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
		{"a child continues the parent of another directory", 3, func(c *simCluster) []string {
			c.fill()
			c.write(c.split(1, 0, 1, 2), 1, 2)
			c.crash(false)
			damageTables(c, 1)
			return c.dirs(0, 1)
		}, 2, true, true},
		{"so does a grandchild, and the other directory has neither split", 3, func(c *simCluster) []string {
			c.fill()
			c.write(c.split(1, 1, 2), 1, 2)
			c.write(c.split(2, 1, 2), 1, 2)
			c.crash(false)
			damageTables(c, 1)
			return c.dirs(0, 1)
		}, 3, true, true},
		{"a child continues the state of another directory", 3, func(c *simCluster) []string {
			c.fill()
			c.write(c.split(1, 0, 1, 2), 0, 1, 2)
			c.compact(0, 1, 1)
			c.compact(1, 2, 1)
			c.write(2, 1, 2)
			c.crash(false)
			damageTables(c, 1)
			testkit.Must(c.t, os.Remove(filepath.Join(c.nodes[1].dir, "votes.db")))
			return c.dirs(0, 1)
		}, 2, false, true},
		{"the parent is complete, and its child has moved away", 5, func(c *simCluster) []string {
			c.write(c.split(1, 0, 1, 2), 1, 2)
			c.move(2, 1, 3, 0)
			c.move(2, 2, 4, 0)
			c.write(2, 3, 4)
			c.crash(false)
			return c.dirs(0, 1)
		}, 2, false, false},
		{"nothing leads to the newest log", 3, func(c *simCluster) []string {
			c.fill()
			c.write(c.split(1, 0, 1, 2), 1, 2)
			c.write(2, 1, 2)
			c.compact(1, 2, 1)
			c.crash(false)
			damageTables(c, 1)
			return c.dirs(0, 1)
		}, 2, false, false},
		{"the split in the other directory was never committed", 3, func(c *simCluster) []string {
			c.fill()
			c.fail(1, 0, c.stray(1), c.splitCommand(1))
			c.write(1, 1, 2)
			c.write(c.split(1, 1, 2), 1, 2)
			c.write(1, 1, 2)
			c.compact(1, 1, 1)
			c.crash(false)
			damageTables(c, 1)
			return c.dirs(0, 1)
		}, 2, false, false},
		{"snapshots of all nodes have a write that the cluster may have replaced later", 3, func(c *simCluster) []string {
			c.fail(1, 0, c.stray(1))
			c.crash(false)
			return c.dirs(0, 1, 2)
		}, 1, true, true},
		{"a voter has dropped its replica, and is a newcomer", 4, func(c *simCluster) []string {
			c.fill()
			c.move(1, 1, 3, 0)
			c.write(1, 2, 3)
			c.rejoin(1)
			c.crash(false)
			return c.dirs(0, 1)
		}, 1, false, false},
		{"the last record of a journal is damaged", 3, func(c *simCluster) []string {
			c.write(1, 1, 2)
			c.crash(false)
			flipEach(c.t, filepath.Join(c.nodes[1].dir, "journal", "*.wal"), func(used int) int { return used - 30 })
			return c.dirs(0, 1)
		}, 1, false, false},
		{"an intact copy does not vouch for a damaged one", 3, func(c *simCluster) []string {
			c.write(1, 1, 2)
			c.crash(false)
			damaged := copyOf(c.t, c.nodes[1].dir)
			testkit.Must(c.t, os.Remove(filepath.Join(damaged, "votes.db")))
			return append(c.dirs(0, 1), damaged)
		}, 1, false, true},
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
	t.Parallel()
	c := newSimCluster(t, 4)
	for range 4 {
		c.write(1, 0, 1, 2)
	}
	c.write(c.split(1, 1, 2), 1, 2)
	c.move(2, 1, 3, 0)
	c.drop(1, 2)
	c.compact(1, 1, 1)
	c.crash(false)
	p := examine(t, c.dirs(0, 1))
	missing := c.missing(p)[2]
	if s := p.Shards[2]; s.From != c.nodes[0].dir || s.Complete || slices.ContainsFunc(missing, func(w simWrite) bool { return w.shard == 1 }) {
		t.Errorf("got %+v without %v, want all writes from before the split", s, missing)
	}
}

// An entry can be committed after a leader of a later term has proposed another one at its index (figure 8 of the
// Raft paper). One survivor has applied the entry, and the other is that leader.
func TestAnAppliedEntryBeatsALaterTerm(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]struct {
		writes  int      // that only the first survivor has
		terms   []uint64 // terms of the leader's uncommitted entries
		damaged bool     // the first survivor's state and log cannot be used
	}{
		"at the same index":        {1, []uint64{3}, false},
		"in a shorter log":         {2, []uint64{3}, false},
		"in a longer log":          {1, []uint64{3, 3}, false},
		"the earlier entries stay": {2, []uint64{3}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newSimCluster(t, 3)
			c.fill()
			c.write(1, 0, 1, 2)
			shared, leader := c.shards[1].end(), c.nodes[1].replicas[1]
			for i, term := range story.terms {
				leader.uncommitted = append(leader.uncommitted, &raft.Log{Index: shared + uint64(i) + 1, Term: term, Data: c.stray(1)})
			}
			for range story.writes {
				c.write(1, 0, 2)
			}
			c.compact(0, 1, 1)
			c.crash(false)
			want := c.shards[1].end()
			if story.damaged {
				flipEach(t, filepath.Join(c.nodes[0].dir, "store", "*.sst"), func(used int) int { return used / 2 })
				want = shared
			}
			p := examine(t, c.dirs(0, 1))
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
	t.Parallel()
	for _, later := range []uint64{0, 2} {
		c := newSimCluster(t, 3)
		c.write(1, 0, 1, 2)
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
		got := examine(t, c.dirs(0, 1)).Shards[1]
		if committed := got.Committed.Index == entry.Index; got.Last.Index != entry.Index || !got.Complete || committed != (later == 0) {
			t.Errorf("%d terms later: got %+v, want a complete shard up to entry %d, committed: %v", later, got, entry.Index, later == 0)
		}
	}
}

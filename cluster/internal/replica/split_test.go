package replica_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const (
	parentShard = sharding.Shard(1)
	childShard  = sharding.Shard(2)
	firstMoved  = sharding.Slots / 2 // the first slot of the child
)

// split splits the parent in half, and publishes the child.
func (c *probedCluster) split() {
	c.t.Helper()
	c.splitShard(parentShard)
}

func (c *probedCluster) splitShard(s sharding.Shard) {
	c.t.Helper()
	c.beginChild(s)
	c.publish()
}

// begin splits the parent, and returns the index with which the child began once it has a leader. The map does
// not get the child before publish.
func (c *probedCluster) begin() (splitIndex uint64) {
	c.t.Helper()
	return c.beginChild(parentShard)
}

func (c *probedCluster) beginChild(of sharding.Shard) (splitIndex uint64) {
	c.t.Helper()
	c.stepsHeld.Store(true)
	c.reserve(of)
	m := c.newestMap()
	c.eventually(func() string {
		index, _, err := c.leader(of).Split(c.t.Context(), sharding.Shard(len(m.Groups)+1), m.Group(of).Range.Middle())
		if err != nil {
			return err.Error()
		}
		splitIndex = index
		if splitIndex == 0 {
			return "no leader of the child"
		}
		return ""
	})
	return splitIndex
}

// publish lets the controller complete a split, and gives all nodes the map that has the child.
func (c *probedCluster) publish() {
	c.t.Helper()
	c.stepsHeld.Store(false)
	c.eventually(func() string {
		if c.newestMap().Splitting() != nil {
			return "the map does not have the child"
		}
		return ""
	})
	c.spreadMap()
}

// A shard splits while clients write, and its child works at once.
func TestSplitUnderWrites(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		c.underWrites(c.split)
		parent, child := c.leader(parentShard).Status(), c.leader(childShard).Status()
		if parent.First != 0 || parent.LastSlot != firstMoved-1 || child.First != firstMoved || child.LastSlot != sharding.Slots-1 {
			t.Errorf("the parent has slots %d to %d, the child %d to %d", parent.First, parent.LastSlot, child.First, child.LastSlot)
		}
	})
}

// Nodes that stop at any step of a split lose nothing.
func TestSplitAndPowerFailure(t *testing.T) {
	testkit.Slow(t)
	for _, c := range []struct {
		who   string
		count int
		steps []string
	}{
		{"leader", 1, []string{"cluster.split.ready", "cluster.birth.applied", "cluster.birth.noted"}},
		{"followers", 2, []string{"cluster.birth.applied", "cluster.birth.noted"}},
		{"all", 3, []string{"cluster.birth.applied", "cluster.birth.noted"}},
	} {
		for _, step := range c.steps {
			t.Run(c.who+" at "+step, func(t *testing.T) { powerFailure(t, c.who, c.count, step) })
		}
	}
}

// powerFailure stops some nodes at a step of a split, and starts them again.
func powerFailure(t *testing.T, who string, count int, step string) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader := c.leader(parentShard).Server()
		var stopped sync.Map // by node
		down, killed := make(chan *probedNode, count), make(chan bool)
		c.reached = func(n *probedNode, at string) {
			if at != step || who != "all" && (n.server() == leader) != (who == "leader") {
				return
			}
			if _, again := stopped.LoadOrStore(n.id, true); !again {
				down <- n
				<-killed
			}
		}
		c.underWrites(func() {
			go func() {
				var nodes []*probedNode
				for range count {
					nodes = append(nodes, <-down)
				}
				c.crash(nodes...)
				close(killed)
			}()
			c.begin()
			<-killed
			c.publish()
		})
	})
}

// others returns the nodes that don't lead the parent, and the one that does.
func (c *probedCluster) others() (leader *probedNode, followers []*probedNode) {
	leader = c.node(c.leader(parentShard).Leader())
	return leader, slices.DeleteFunc(c.all(), func(n *probedNode) bool { return n == leader })
}

// cutAt disconnects a node when a node, which may be another one, reaches a step.
func (c *probedCluster) cutAt(step string, at, node *probedNode) {
	c.reached = func(n *probedNode, reached string) {
		if n == at && reached == step {
			c.connect(node, false)
		}
	}
}

// trim makes the others forget the log up to their newest entries, if they may.
func (c *probedCluster) trim(late *probedNode) {
	for _, n := range c.all() {
		if n != late {
			testkit.Must(c.t, n.parent().Truncate(c.t.Context(), 0))
		}
	}
}

// A voter of the parent that misses the split becomes a voter of the child when it returns, even if the others
// want to forget their log meanwhile.
func TestSplitWithALateFollower(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		late := followers[0]
		c.cutAt("cluster.split.ready", leader, late)
		c.underWrites(func() {
			c.begin()
			c.trim(late)
			time.Sleep(time.Second)
			c.connect(late, true)
			c.caughtUp(late.set, childShard)
			c.connect(followers[1], false) // now the late one is needed
			time.Sleep(5 * time.Second)
			c.connect(followers[1], true)
			c.publish()
		})
	})
}

// A node is lost just before its shard splits. The split must not wait for it, because the shard can only move away
// from the node after it.
func TestSplitWithoutALostVoter(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, followers := c.others()
		c.connect(followers[0], false)
		c.underWrites(func() {
			c.begin()
			c.connect(followers[0], true)
			c.publish()
		})
	})
}

// A voter that answers calls but refuses entries does not delay a split either.
func TestSplitWithoutAnExhaustedVoter(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, followers := c.others()
		followers[0].full.Store(true)
		c.underWrites(func() {
			c.begin()
			followers[0].full.Store(false)
			c.publish()
		})
	})
}

// A voter of the parent that misses the split and gets a later state also gets the child in a snapshot.
func TestSplitBeforeASnapshot(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		leader, followers := c.others()
		late := followers[0]
		c.cutAt("cluster.split.ready", leader, late)
		c.underWrites(func() {
			c.split()
			if late.set.Get(childShard) != nil {
				t.Error("the late follower has the child before its parent has split")
			}
			time.Sleep(time.Second)
			c.trim(late)
			c.connect(late, true)
			c.caughtUp(late.set, childShard)
			if index, _ := late.parent().Snapshots().Covered(); index == 0 {
				t.Error("the late follower got no snapshot: the test shows nothing")
			}
		})
	})
}

// A replica of the child that has no entries yet does not win against one that has some, even if the parent's
// terms were higher.
func TestEntriesOfAChildWinElections(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		for range 4 { // terms of the parent
			r := c.leader(parentShard)
			testkit.Must(t, r.HandOver(t.Context(), ""))
			c.eventually(func() string {
				if c.leader(parentShard) == r {
					return "the leader has not changed"
				}
				return ""
			})
		}
		_, followers := c.others()
		late := followers[0]
		c.cutAt("cluster.birth.noted", late, late)
		c.underWrites(func() {
			c.split()
			time.Sleep(time.Second)
			leader := c.node(c.leader(childShard).Leader())
			c.connect(leader, false)
			c.connect(late, true)
			time.Sleep(5 * time.Second)
			c.connect(leader, true)
		})
	})
}

// A node may drop both shards and get them back. If the parent's log still has the split, the child
// is not created there again.
func TestAChildIsCreatedOnce(t *testing.T) {
	testkit.Slow(t)
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, followers := c.others()
		c.underWrites(func() {
			c.split()
			back := followers[0].set
			testkit.Must(t, back.Drop(childShard))
			testkit.Must(t, back.Drop(parentShard))
			testkit.Must(t, back.Open(c.newestMap().Group(childShard)))
			c.caughtUp(back, childShard)
			testkit.Must(t, back.OpenPlaced(c.newestMap()))
			c.caughtUp(back, parentShard)
			time.Sleep(time.Second) // until it has applied the split again
			testkit.Must(t, back.Config().Store.Flush())
			c.crash(followers[0])
		})
	})
}

// caughtUp waits until a node has a full replica of a shard.
func (c *probedCluster) caughtUp(s *replica.Set, shard sharding.Shard) {
	c.t.Helper()
	c.eventually(func() string {
		if r := s.Get(shard); r == nil || r.MustCatchUp() {
			return fmt.Sprintf("no full replica of shard %d", shard)
		}
		return ""
	})
}

// A node that loses its disk during a split gets both shards like any new node. The split goes on: the parent's
// log has it already.
func TestSplitWithAReplacedNode(t *testing.T) {
	inSim(t, func(t *testing.T, c *probedCluster) {
		_, followers := c.others()
		c.underWrites(func() {
			c.begin()
			c.replace(followers[0]).opened(parentShard)
			c.finishMoves(nil)
		})
	})
}

package nodesim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/sharding"
)

// startWithTables starts a workload whose pairs are in the tables of all nodes, and in no log.
func startWithTables(c *Cluster) *Workload {
	w := c.StartWorkload(1)
	c.Must(w.FillJournals())
	c.AwaitHealthy()
	time.Sleep(10 * time.Second) // until the compactions have ended
	return w
}

// corruptDataTables flips a bit in each table with pairs. Those of the meta group are much smaller.
func corruptDataTables(n *Node) {
	paths, err := filepath.Glob(filepath.Join(n.Disk.Dir(), "store", "*.sst"))
	n.c.Must(err)
	for _, path := range paths {
		if b, err := os.ReadFile(path); err == nil && len(b) > 64<<10 {
			b[len(b)/2] ^= 1
			n.c.Must(os.WriteFile(path, b, 0o600))
		}
	}
}

func damageOf(n *Node, shard sharding.Shard) *coordinator.Damage {
	for _, r := range n.Status().Shards {
		if r.Shard == shard {
			return r.Damage
		}
	}
	return nil
}

func awaitMessage(n *Node, text string) {
	n.c.Await(fmt.Sprintf("%s logs %q", n, text), Patience, func() error {
		if len(n.Logged(text)) == 0 {
			return errors.New("it has not")
		}
		return nil
	})
}

func followerOfShard(c *Cluster, shard sharding.Shard) *Node {
	leader := c.Leader(shard)
	return slices.DeleteFunc(c.Nodes(), func(n *Node) bool { return n == leader })[0]
}

// finishRepaired checks that a node gets a new state, but never gives up a log.
func finishRepaired(w *Workload, n *Node) {
	awaitMessage(n, "dropped its damaged state")
	w.c.AwaitConverged()
	w.Finish()
	if lines := n.Logged("starts over"); len(lines) > 0 {
		w.c.Fatalf("%s has given up its vote: %s", n, lines[0])
	}
}

func TestReadErrorsCostNoReplica(t *testing.T) {
	testkit.Slow(t)
	for name, test := range map[string]struct {
		nodes, failing int
		lasting        time.Duration
	}{
		"a single node":         {nodes: 1, failing: 1, lasting: 2 * time.Second},
		"all nodes":             {nodes: 3, failing: 3, lasting: 2 * time.Second},
		"one node, for minutes": {nodes: 3, failing: 1, lasting: 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Nodes: test.nodes, Replicas: test.nodes}, func(_ *testing.T, c *Cluster) {
				w := startWithTables(c)
				failing := c.Nodes()[:test.failing]
				for _, n := range failing {
					time.AfterFunc(test.lasting, n.Disk.FailReads(Tables))
					c.Check(n)
				}
				time.Sleep(test.lasting / 2)
				if why := failing[0].Status().DiskFailing; (why != "") != (test.lasting > time.Minute) {
					c.Fatalf("after %v, the node says of its disk: %q", test.lasting/2, why)
				}
				c.AwaitConverged()
				w.Finish()
				for _, n := range failing {
					awaitMessage(n, "reads correctly again")
					if s := n.Status(); s.Repairs > 0 || s.DiskFailing != "" {
						c.Fatalf("%s has replaced %d replicas, and says of its disk: %q", n, s.Repairs, s.DiskFailing)
					}
					// Pauses of 5, 10, 20 and 40 s leave time for five copies of each of the three shards.
					if copies := len(n.Logged("cannot read back")); copies > 3*5 {
						c.Fatalf("%s has fetched %d copies", n, copies)
					}
				}
			})
		})
	}
}

func TestAShardSurvivesItsLeaderDuringARepair(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(_ *testing.T, c *Cluster) {
		w := startWithTables(c)
		leader, damaged := c.Leader(1), followerOfShard(c, 1)
		damaged.SlowDown(memnet.Slowdown{Bandwidth: 8 << 10})
		corruptDataTables(damaged)
		c.Check(damaged)
		awaitMessage(damaged, "to send a copy")
		leader.Kill()
		w.AwaitServing()
		if damaged.Status().Repairs > 0 {
			c.Fatalf("the shard has served only after the repair")
		}
		damaged.SlowDown(memnet.Slowdown{})
		awaitMessage(damaged, "dropped its damaged state")
		leader.Start()
		finishRepaired(w, damaged)
	})
}

func TestADamagedReplicaThatIsFarBehindRestoresTheMajority(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(_ *testing.T, c *Cluster) {
		w := startWithTables(c)
		leader, damaged := c.Leader(1), followerOfShard(c, 1)
		damaged.Stop()
		c.Must(errors.Join(w.FillJournals(), w.FillJournals()))
		corruptDataTables(damaged)
		leader.Kill()
		heal := c.Partition(damaged) // or a snapshot could replace the table before it is read
		damaged.Start()
		c.Check(damaged)
		heal()
		w.AwaitServing()
		leader.Start()
		finishRepaired(w, damaged)
	})
}

func TestOneOfTwoReplicasIsRepaired(t *testing.T) {
	Run(t, Config{Nodes: 2, Replicas: 2}, func(_ *testing.T, c *Cluster) {
		w := startWithTables(c)
		damaged := c.Leader(1)
		corruptDataTables(damaged)
		c.Check(damaged)
		finishRepaired(w, damaged)
	})
}

func TestALostEntryThatOthersHaveTrimmedNeedsNoMajority(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(t *testing.T, c *Cluster) {
		w := startWithTables(c)
		dead, damaged := c.Leader(1), followerOfShard(c, 1)
		marker := []byte("the value of the lost entry")
		c.Must(w.bucket.Set(t.Context(), "lost", marker))
		time.Sleep(5 * time.Second)
		damaged.Kill()
		segments, err := filepath.Glob(filepath.Join(damaged.Disk.Dir(), "*", "*"+string(Journal)))
		c.Must(err)
		for _, path := range segments {
			b, err := os.ReadFile(path)
			c.Must(errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(b, marker, bytes.ToUpper(marker)), 0o600)))
		}
		c.Must(errors.Join(w.FillJournals(), w.FillJournals()))
		dead.Kill()
		damaged.Start()
		w.AwaitServing()
		dead.Start()
		finishRepaired(w, damaged)
	})
}

func TestAReplicaThatLostItsStateStillVotes(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{}, func(_ *testing.T, c *Cluster) {
		dead, damaged := c.Node("n1"), c.Node("n2")
		store, outdated := filepath.Join(damaged.Disk.Dir(), "store"), damaged.Disk.Dir()+".outdated"
		damaged.Stop()
		c.Must(os.CopyFS(outdated, os.DirFS(store)))
		damaged.Start()
		c.AwaitHealthy()
		w := startWithTables(c)
		damaged.Stop()
		c.Must(errors.Join(os.RemoveAll(store), os.Rename(outdated, store)))
		dead.Kill()
		damaged.Start()
		w.AwaitServing()
		dead.Start()
		finishRepaired(w, damaged)
	})
}

func TestADiskWithoutRoomForACopyIsRepaired(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(t *testing.T, c *Cluster) {
		w := c.StartWorkload(1)
		noise, value := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
		for i := range 48 {
			_, _ = noise.Read(value) // it never fails
			c.Must(w.bucket.Set(t.Context(), fmt.Sprint("large", i), value))
		}
		time.Sleep(time.Minute)
		damaged := followerOfShard(c, 1)
		damaged.Disk.Occupy(damaged.Disk.Free() - 24<<20)
		corruptDataTables(damaged)
		c.Check(damaged)
		awaitMessage(damaged, "to verify its replica")
		c.Await("the replica is repaired", Patience, func() error {
			if d := damageOf(damaged, 1); d != nil {
				return fmt.Errorf("%+v", *d)
			}
			return nil
		})
		damaged.Disk.Occupy(0)
		finishRepaired(w, damaged)
	})
}

func TestALongRepairDelaysNoOther(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(_ *testing.T, c *Cluster) {
		w := startWithTables(c)
		damaged := followerOfShard(c, 1)
		damaged.SlowDown(memnet.Slowdown{Bandwidth: 8 << 10})
		corruptDataTables(damaged)
		c.Check(damaged)
		awaitMessage(damaged, "to send a copy")
		heal := damaged.Disk.FailReads(Tables)
		c.Check(damaged)
		heal()
		awaitMessage(damaged, "reads correctly again")
		if damageOf(damaged, 1) == nil {
			c.Fatalf("the meta group has waited for shard 1")
		}
		damaged.SlowDown(memnet.Slowdown{})
		finishRepaired(w, damaged)
	})
}

func TestATransferEndsWhenTheDamagePasses(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(_ *testing.T, c *Cluster) {
		startWithTables(c)
		damaged := followerOfShard(c, 1)
		damaged.SlowDown(memnet.Slowdown{Bandwidth: 8 << 10}) // a copy takes at least half a minute
		heal := damaged.Disk.FailReads(Tables)
		c.Check(damaged)
		awaitMessage(damaged, "to send a copy of shard 1")
		heal()
		time.Sleep(10 * time.Second)
		if d := damageOf(damaged, 1); d != nil {
			c.Fatalf("the replica is still out of service: %+v", *d)
		}
	})
}

// After a crash, the first state of a child is only in its parent's log.
func TestAChildSurvivesReadErrorsAtAStart(t *testing.T) {
	testkit.Slow(t)
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			Run(t, Config{Nodes: nodes, Replicas: nodes, Shards: 1}, func(t *testing.T, c *Cluster) {
				w := startWithTables(c)
				_, err := c.Admin.SplitShard(t.Context(), 1)
				c.Must(err)
				c.AwaitHealthy()
				n := c.Nodes()[0]
				n.Kill()
				heal := n.Disk.FailReads(Tables)
				n.Start()
				time.Sleep(2 * time.Second)
				heal()
				c.AwaitConverged()
				w.Finish()
				if repairs, copies := n.Status().Repairs, n.Logged("to send a copy"); repairs > 0 || len(copies) > 0 {
					c.Fatalf("%s has replaced %d states, and asked for these copies: %q", n, repairs, copies)
				}
			})
		})
	}
}

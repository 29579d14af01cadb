package raftnet

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/raftlog"
)

var errPower = errors.New("the power is gone")

// disk is the durable part of a log. A write takes some time, and is lost if the power fails
// meanwhile.
type disk struct {
	*raft.InmemStore
	rng *rand.Rand // nobody writes at the same time
	off atomic.Bool
}

func (d *disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *disk) StoreLogs(l []*raft.Log) error {
	time.Sleep(time.Duration(d.rng.Int64N(int64(20 * time.Millisecond))))
	if d.off.Load() {
		return errPower
	}
	return d.InmemStore.StoreLogs(l)
}

// powerCluster is a cluster of nodes with early logs whose power can fail.
type powerCluster struct {
	*cluster
	seed  *sim.Seed
	disks map[string]*disk
}

func (c *powerCluster) log(node string, r *replica, g *Group) raft.LogStore {
	d := &disk{InmemStore: r.logs, rng: c.seed.Source(fmt.Sprint("disk of ", node, len(c.disks)))}
	c.disks[node] = d
	leads := func() bool {
		leader := r.current.Load()
		if leader == nil || leader.State() != raft.Leader {
			return false
		}
		return len(leader.GetConfiguration().Configuration().Servers) > 1
	}
	return raftlog.NewAsyncLog(d, leads, g.Unsynced)
}

// cut turns off the power of nodes, and turns it on again.
func (c *powerCluster) cut(nodes ...string) {
	c.seed.Note("no power: %q", nodes)
	for _, node := range nodes { // all at the same time: fake time does not advance here
		c.disks[node].off.Store(true)
		c.isolate(node, lost)
		r := c.replicas[node][0]
		if last, _ := r.logs.LastIndex(); r.raft.AppliedIndex() > last {
			c.t.Errorf("%s had applied %d entries, and %d are durable", node, r.raft.AppliedIndex(), last)
		}
	}
	for _, node := range nodes {
		if err := c.replicas[node][0].raft.Shutdown().Error(); err != nil {
			c.t.Error(err)
		}
	}
	for _, node := range nodes {
		c.isolate(node, up)
		c.boot(node, c.replicas[node][0], c.nets[node].Group(0))
	}
}

// write proposes commands until it is stopped, and records which were
// acknowledged.
func (c *powerCluster) write(name string, stop *atomic.Bool, acknowledged *[]string) {
	rng := c.seed.Source(name)
	for i := 0; !stop.Load(); i++ {
		time.Sleep(time.Duration(rng.Int64N(int64(10 * time.Millisecond))))
		if leader := c.leader(0); leader != nil {
			command := fmt.Sprint(name, "/", i)
			if leader.Apply([]byte(command), 0).Error() == nil {
				*acknowledged = append(*acknowledged, command)
			}
		}
	}
}

// alone makes the leader the only voter, and turns off its power at about the same time.
func (c *powerCluster) alone(rng *rand.Rand) {
	leader := c.leader(0)
	if leader == nil {
		return
	}
	for _, node := range c.nodes {
		if c.replicas[node][0].raft != leader {
			leader.RemoveServer(raft.ServerID(server(node)), 0, 0)
		}
	}
	time.Sleep(time.Duration(rng.Int64N(int64(50 * time.Millisecond))))
	for _, node := range c.nodes {
		if c.replicas[node][0].raft == leader {
			c.cut(node)
		}
	}
	c.together()
}

// together makes all nodes voters again.
func (c *powerCluster) together() {
	for _, node := range c.nodes {
		c.await(node+" votes", func() bool {
			leader := c.leader(0)
			return leader != nil && leader.AddVoter(raft.ServerID(server(node)), server(node), 0, 0).Error() == nil
		})
	}
}

// Acknowledged commands are not lost, whichever nodes lose power, and whenever.
func TestSimPowerCuts(t *testing.T) {
	testkit.SkipIfShort(t)
	total := 0
	sim.Run(t, 25, nil, func(t *testing.T, s *sim.Seed) {
		synctest.Test(t, func(t *testing.T) {
			s.Begin()
			c := &powerCluster{seed: s, disks: make(map[string]*disk), cluster: &cluster{
				network: newNetwork(), t: t, nodes: []string{"n1", "n2", "n3"}, shards: 1, replicas: make(map[string][]*replica),
			}}
			c.store = c.log
			c.run(nil, func(t *testing.T, _ *cluster) {
				var stop atomic.Bool
				var acknowledged [4][]string
				ended := make(chan bool)
				for i := range acknowledged {
					go func() {
						c.write(fmt.Sprint("w", i), &stop, &acknowledged[i])
						ended <- true
					}()
				}
				rng := s.Source("power")
				for range 6 {
					time.Sleep(time.Duration(rng.Int64N(int64(2 * time.Second))))
					switch rng.IntN(4) {
					case 0:
						c.cut(c.nodes...)
					case 1:
						c.cut(c.nodes[rng.IntN(3)])
					case 2:
						c.cut(c.nodes[:2]...)
					case 3:
						c.alone(rng)
					}
				}
				stop.Store(true)
				for range acknowledged {
					<-ended
				}
				c.together()
				c.propose(0, [][]byte{[]byte("the last one")})
				var have []string
				c.await("all have everything", func() bool {
					have = c.replicas["n1"][0].fsm.all()
					return c.settled(0, len(have)) && slices.Contains(have, "the last one")
				})
				for _, commands := range acknowledged {
					total += len(commands)
					for _, command := range commands {
						if !slices.Contains(have, command) {
							t.Fatalf("%s was acknowledged and is gone", command)
						}
					}
				}
			})
		})
	})
	t.Logf("%d commands were acknowledged", total)
	if total == 0 {
		t.Error("nothing was acknowledged: the simulation shows nothing")
	}
}

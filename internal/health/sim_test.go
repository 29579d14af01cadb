package health

import (
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/jepsen/sim"
)

var sicknesses = []struct {
	machine
	cause Cause
}{
	{machine{stall: 0.032}, Processor}, // stopped for 80 of every 100 ms
	{machine{sync: 0.1}, Disk},
	{machine{thin: true}, Network},
	{machine{loss: 0.05}, Network},
}

// sicken gives some nodes the same random sickness.
func (c *simCluster) sicken(nodes ...*simNode) Cause {
	s := sicknesses[c.rand.IntN(len(sicknesses))]
	for _, n := range nodes {
		n.machine = s.machine
	}
	return s.cause
}

func simulate(t *testing.T, story func(c *simCluster)) {
	sim.Run(t, 12, nil, func(t *testing.T, seed *sim.Seed) { story(newSimCluster(t, seed)) })
}

func TestSimHealthFindsKeepsAndReleasesASickNode(t *testing.T) {
	var delays []int
	simulate(t, func(c *simCluster) {
		victim := c.nodes[0]
		delays = append(delays, c.await(victim, c.sicken(victim), 15))
		c.rough = true
		c.run(200)
		c.rough = false
		victim.machine = machine{}
		if took := c.await(victim, "", 25); took < windowSamples {
			c.t.Fatalf("healthy after only %d s", took)
		}
		c.expectVerdicts(1, victim)
		c.expectVerdicts(0, c.nodes[1:]...)
	})
	slices.Sort(delays)
	if p99 := delays[len(delays)*99/100]; p99 > 7 {
		t.Errorf("1 %% of the verdicts took %d s or more, want at most 7", p99)
	}
}

func TestSimHealthFindsASickNodeWithoutLoad(t *testing.T) {
	simulate(t, func(c *simCluster) {
		c.load = 0
		c.await(c.nodes[0], c.sicken(c.nodes[0]), 2*maxPaddingGap)
		c.expectVerdicts(0, c.nodes[1:]...)
	})
}

func TestSimHealthDoesNoHarm(t *testing.T) {
	some := func(count int, m machine) func(*simCluster) {
		return func(c *simCluster) {
			for _, n := range c.nodes[:count] {
				n.machine = m
			}
		}
	}
	for name, begin := range map[string]func(*simCluster){
		"all slow": func(c *simCluster) { c.sicken(c.nodes...) },
		"overload": func(c *simCluster) {
			level := c.noisy(0.02, 1)
			for _, n := range c.nodes {
				own := level * (1 + c.rand.Float64())
				n.machine = machine{stall: own, sync: own, queue: own, work: Work{Cores: 1}}
			}
		},
		"starved host": func(c *simCluster) {
			some(len(c.nodes), machine{stall: 0.05})(c)
			c.nodes[0].sync = 0.1
		},
		"gateway on a shared host": func(c *simCluster) {
			c.load = 0.1
			some(len(c.nodes), machine{stall: 0.004})(c)
			c.run(windowSamples)
			c.nodes[0].machine = machine{stall: 0.025, work: Work{Cores: 0.06}}
		},
		"distant zone": func(c *simCluster) {
			some(len(c.nodes)/3, machine{distance: 0.002 + 0.2*c.rand.Float64(), loss: 0.003})(c)
			for _, n := range c.nodes {
				clear(n.shortest)
			}
		},
		"longer route": func(c *simCluster) { some(1, machine{distance: 0.02 + 0.2*c.rand.Float64()})(c) },
		"hot shard":    some(1, machine{stall: 0.04, queue: 0.1, work: Work{Cores: 1.5, NetBytes: 50e6}}),
		"import":       some(1, machine{stall: 0.03, sync: 0.1, queue: 0.05, work: Work{Cores: 2, DiskBytes: 80e6}}),
		"compaction":   some(1, machine{sync: 0.2, work: Work{Cores: 0.3, DiskBytes: 100e6}}),
		"snapshot":     some(2, machine{sync: 0.1, queue: 0.1, loss: 0.03, work: Work{DiskBytes: 60e6, NetBytes: 60e6}}),
		"restart": func(c *simCluster) {
			c.nodes[0].window = Window{}
			some(1, machine{stall: 0.03, sync: 0.05, queue: 0.05, work: Work{Cores: 1, DiskBytes: 40e6, NetBytes: 40e6}})(c)
		},
		"death": func(c *simCluster) { c.kill(c.nodes[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *simCluster) {
				begin(c)
				c.run(windowSamples)
				c.rough = true
				c.run(60)
				c.rough = false
				c.run(windowSamples)
				some(len(c.nodes), machine{})(c)
				c.run(2 * windowSamples)
				c.expectVerdicts(0, c.nodes...)
			})
		})
	}
}

func TestSimHealthDoesNotFlap(t *testing.T) {
	simulate(t, func(c *simCluster) {
		victim, pause := c.nodes[0], 1+c.rand.IntN(60)
		c.rough = true
		for c.second < 600 {
			c.sicken(victim)
			c.run(10 + c.rand.IntN(10))
			victim.machine = machine{}
			c.run(pause)
		}
		c.expectVerdicts(4, victim) // the fourth probation is twice as long as the longest pause
		c.expectVerdicts(0, c.nodes[1:]...)
	})
}

func TestSimHealthExcludesNoMajority(t *testing.T) {
	simulate(t, func(c *simCluster) {
		c.rough = true
		switch last := c.nodes[len(c.nodes)-1]; c.rand.IntN(3) {
		case 0:
			c.kill(last)
		case 1:
			c.view = c.view.With(last.id, Node{Drained: time.Unix(1, 0)})
		}
		for _, n := range c.nodes[:len(c.nodes)-1] {
			c.sicken(n)
			c.run(c.rand.IntN(15))
			for _, g := range append(slices.Clone(c.m.Groups), c.m.Meta) {
				if others := slices.DeleteFunc(slices.Clone(g.Replicas), c.view.Excluded); len(others) < 2 {
					c.t.Fatalf("shard %d on %v has only %v left", g.Shard, g.Replicas, others)
				}
			}
		}
	})
}

func TestRelapsesAreForgotten(t *testing.T) {
	sim.Run(t, 1, nil, func(t *testing.T, seed *sim.Seed) {
		c := newSimCluster(t, seed)
		id := c.nodes[0].id
		c.view = c.view.With(id, Node{Relapses: 2})
		c.run(forgetAfter + 100)
		if got := c.view.Nodes[id].Relapses; got != 1 {
			t.Errorf("got %d relapses, want 1", got)
		}
	})
}

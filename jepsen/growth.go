//go:build unix

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/sharding"
)

// layoutTime is how long a cluster may take to complete all splits and moves.
const layoutTime = 3 * time.Minute

// settled returns an error that names a split or move that is in progress or due; nil if there is none.
func settled(m *sharding.Map) error {
	if want := sharding.ShardsPerNode * len(m.Active()); len(m.Groups) < want {
		return fmt.Errorf("%d nodes have %d shards, want %d", len(m.Active()), len(m.Groups), want)
	}
	if at := slices.IndexFunc(m.Nodes, func(n sharding.Node) bool { return n.Leaving }); at >= 0 {
		return fmt.Errorf("node %s is leaving", m.Nodes[at].ID)
	}
	return still(m)
}

// settle waits until a cluster has completed all splits and moves, and returns its map.
func settle(ctx context.Context, c *client.Client) (m *sharding.Map, err error) {
	err = until(ctx, ask, func() error {
		if m, err = c.Nodes(ctx); err != nil {
			return err
		}
		return settled(m)
	})
	return m, err
}

// Growth counts the changes of a cluster's layout during a run.
type Growth struct {
	// Splits is the number of new shards. Faults asked for Requested of them; the cluster decided on the others.
	Splits    int `json:"splits"`
	Requested int `json:"splits_requested"`
	// Added counts nodes that joined and got replicas, and Removed those that left again.
	Added   int `json:"nodes_added"`
	Removed int `json:"nodes_removed"`
	// Disturbed is the number of requested changes during which another fault was active.
	Disturbed int `json:"disturbed"`
	Refused   int `json:"splits_refused"`
}

// growthOf counts what has happened between a cluster's first map and its last, in which no change is in progress.
func growthOf(first, last *sharding.Map, faults []Fault) Growth {
	g := Growth{Splits: len(last.Groups) - len(first.Groups)}
	for _, f := range faults {
		switch {
		case !changesLayout(f.Kind):
			continue
		case f.Void:
			g.Refused++
			continue
		case splits(f.Kind):
			g.Requested++
		case f.Kind == RemoveNode:
			g.Removed++
		}
		if f.Kind == SplitCrash || slices.ContainsFunc(faults, func(other Fault) bool {
			return other.Round == f.Round && !changesLayout(other.Kind) && other.Begin < f.End
		}) {
			g.Disturbed++
		}
	}
	g.Added = len(last.Nodes) - len(first.Nodes) + g.Removed
	return g
}

// missing returns an error if one of the chosen kinds of faults has never changed the layout.
func (g Growth) missing(chosen []string) error {
	var errs []error
	if slices.ContainsFunc(chosen, splits) && min(g.Requested, g.Splits) == 0 {
		errs = append(errs, fmt.Errorf("no fault has split a shard, and %d were refused", g.Refused))
	}
	if slices.Contains(chosen, AddNode) && g.Added == 0 {
		errs = append(errs, errors.New("no node was added"))
	}
	return errors.Join(errs...)
}

func (g Growth) String() string {
	return fmt.Sprintf("splits: %d (%d requested, %d more refused); nodes added: %d, removed: %d; requested changes that met another fault: %d",
		g.Splits, g.Requested, g.Refused, g.Added, g.Removed, g.Disturbed)
}

// settle waits until the changes of the layout are complete, and checks that there were some.
func (r *run) settle(ctx context.Context) error {
	last, err := settle(ctx, r.clients[0])
	if err != nil {
		return err
	}
	err = r.nemesis.retire(ctx)
	r.cluster.Nodes, r.cluster.Spares = r.nemesis.Nodes, r.nemesis.Spares
	growth := growthOf(r.first, last, r.nemesis.faults)
	r.growth = &growth
	r.check("the layout has changed", growth.missing(r.cfg.layoutFaults()), growth.String())
	return err
}

// layoutFaults returns the chosen kinds of faults that change the layout.
func (c Config) layoutFaults() []string {
	chosen := c.Faults
	if chosen == nil {
		chosen = FaultNames()
	}
	return slices.DeleteFunc(append(slices.Clone(chosen), c.First), func(kind string) bool { return !changesLayout(kind) })
}

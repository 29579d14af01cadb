//go:build linux

package fault

import (
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/sharding"
)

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

// GrowthOf counts what has happened between a cluster's first map and its last, in which no change is in progress.
func GrowthOf(first, last *sharding.Map, faults []Record) Growth {
	g := Growth{Splits: len(last.Groups) - len(first.Groups)}
	for _, f := range faults {
		switch {
		case !ChangesLayout(f.Kind):
			continue
		case f.Void:
			g.Refused++
			continue
		case splits(f.Kind):
			g.Requested++
		case f.Kind == RemoveNode:
			g.Removed++
		}
		if f.Kind == SplitCrash || slices.ContainsFunc(faults, func(other Record) bool {
			return other.Round == f.Round && !ChangesLayout(other.Kind) && other.Begin < f.End
		}) {
			g.Disturbed++
		}
	}
	g.Added = len(last.Nodes) - len(first.Nodes) + g.Removed
	return g
}

// Missing returns an error if one of the chosen kinds of faults has never changed the layout.
func (g Growth) Missing(chosen []string) error {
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

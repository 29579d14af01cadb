package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/kv"
)

// workload is a load for every three nodes.
type workload struct {
	name               string // the word in --workloads
	label              string // the name in the table
	protocol, op       string
	processes, callers int // client processes, and the callers in each
	read               kv.Level
	valkey             bool // set if Valkey is measured too
}

// workloads has the writes last, because their compactions would count as the cost of the next reads.
var workloads = []workload{
	{name: "get-many", label: "`get-many`", protocol: "go", op: "get-many", processes: 1, callers: 16, valkey: true},
	{name: "mget", label: "`MGET`", protocol: "redis", op: "get-many", processes: 1, callers: 16},
	{name: "http", label: "HTTP `get-many`", protocol: "http", op: "get-many", processes: 1, callers: 16},
	{name: "processes", label: "`get-many`, one caller in each process", protocol: "go", op: "get-many", processes: 16, callers: 1},
	{name: "get", label: "`get`", protocol: "go", op: "get", processes: 1, callers: 16, valkey: true},
	{name: "leader", label: "`get-many` with `read = \"leader\"`", protocol: "go", op: "get-many", processes: 1, callers: 16, read: kv.Leader},
	{name: "lone-get-many", label: "`get-many`, one caller", protocol: "go", op: "get-many", processes: 1, callers: 1},
	{name: "lone-get", label: "`get`, one caller", protocol: "go", op: "get", processes: 1, callers: 1},
	{name: "set-many", label: "`set-many`", protocol: "go", op: "set-many", processes: 1, callers: 16, valkey: true},
}

// defaultWorkloads has the workloads of each layout without --workloads. Other layouts only get get-many.
var defaultWorkloads = map[string]list{
	"3":        {"get-many", "get", "leader"},
	"12":       {"get-many", "mget", "http", "processes", "set-many"},
	"12-zones": {"get-many", "mget"},
}

// valkeyLayouts are the layouts that are compared with Valkey.
var valkeyLayouts = list{"3", "12", "12-founded"}

// layout is the shape of a cluster.
type layout struct {
	name    string // the word in --layouts
	nodes   int
	zones   bool // set if nodes and Go clients are in three zones
	founded bool // set if the cluster begins with all nodes, instead of growing from three
}

func parseLayout(word string) (layout, error) {
	parts := strings.Split(word, "-")
	count, err := strconv.Atoi(parts[0])
	traits := list(parts[1:])
	if err != nil || count < nodes || traits.check("layouts", list{"zones", "founded"}) != nil {
		return layout{}, fmt.Errorf("--layouts %q, want 3 or more nodes, as in 12, 12-zones or 12-founded", word)
	}
	return layout{name: word, nodes: count, zones: traits.has("zones"), founded: traits.has("founded")}, nil
}

// growsInto reports whether a cluster becomes the next layout by adding nodes.
func (l layout) growsInto(next layout) bool {
	return !l.founded && !next.founded && l.zones == next.zones && l.nodes <= next.nodes
}

// setsOf returns how many sets of three a number of nodes has.
func setsOf(count int) int { return count / nodes }

// maxSideBySide is the largest layout whose contenders all keep running. An idle node uses about 2.5 % of a core,
// and dozens of them make each wake-up of the others more expensive.
const maxSideBySide = 6

// giveTurn lets a contender run. In a large layout, it suspends the others, except Valkey, which is cheap while idle.
func (l layout) giveTurn(ctx context.Context, all []*contender, c *contender) error {
	for _, other := range all {
		if other == c || other.role == valkey || l.nodes <= maxSideBySide {
			continue
		}
		if err := other.suspend(); err != nil {
			return err
		}
	}
	return c.resume(ctx)
}

// forAll calls work for all contenders: at once, or in a large layout one after the other.
func (l layout) forAll(ctx context.Context, all []*contender, work func(context.Context, *contender) error) error {
	group, ctx := errgroup.WithContext(ctx)
	if l.nodes > maxSideBySide {
		group.SetLimit(1)
	}
	for _, c := range all {
		group.Go(func() error {
			if err := l.giveTurn(ctx, all, c); err != nil {
				return err
			}
			return work(ctx, c)
		})
	}
	return group.Wait()
}

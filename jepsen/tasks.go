//go:build unix

package jepsen

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/client"
)

// TaskNames are the names of all tasks.
var TaskNames = []string{"registers", "adds", "counters", "sessions", "listing", "large", "expiry", "watching", redisTask, pipelinesTask, "ordered", "reindexing"}

// needsNewest reports whether a task uses features that clusters with older formats lack.
func needsNewest(task string) bool {
	return slices.Contains([]string{"expiry", "watching", redisTask, "ordered", "reindexing"}, task)
}

// upgrades reports whether a run begins with released versions and leaves them behind, so that shards can split.
func (c Config) upgrades() bool { return c.Releases != nil && len(c.layoutFaults()) > 0 }

// late reports whether a task must wait for that upgrade.
func (c Config) late(task string) bool { return c.Releases != nil && needsNewest(task) }

// impossible reports whether a task would wait forever.
func (c Config) impossible(task string) bool { return c.late(task) && !c.upgrades() }

// createBuckets creates the buckets of the late tasks, or of the others.
func (r *run) createBuckets(ctx context.Context, asking *client.Client, late bool) error {
	for _, name := range r.cfg.Tasks {
		if r.cfg.late(name) != late {
			continue
		}
		if err := createBucket(ctx, asking, name); err != nil {
			return err
		}
	}
	return nil
}

// upgrade gives the cluster the newest format version, and starts the late tasks.
func (r *run) upgrade(ctx context.Context, asking *client.Client, nodes []*Node) error {
	if err := r.cluster.rise(ctx, asking, nodes, r.prober.Await); err != nil {
		return err
	}
	// Nodes refuse calls for a moment after the upgrade, until they know the users.
	if err := until(ctx, ask, func() error { return r.createBuckets(ctx, asking, true) }); err != nil {
		return err
	}
	r.endUpgrade()
	return nil
}

// runTask runs a task as soon as the cluster supports it.
func (r *run) runTask(ctx, running context.Context, name string) error {
	if r.cfg.late(name) {
		select {
		case <-r.upgraded.Done():
		case <-running.Done():
		}
		if r.upgraded.Err() == nil { // the run is broken
			return nil
		}
	}
	return r.tasks[name].Run(ctx, running)
}

// addTask creates the task with a name, which is also that of its bucket.
func (r *run) addTask(ctx context.Context, name string) error {
	access := Access{Dial: r.cluster.Dial, Nodes: len(r.cluster.Nodes), Bucket: name, Seed: r.cfg.Seed}
	switch name {
	case "registers":
		r.registers = &Registers{History: r.history, Tally: r.tally, Seed: r.cfg.Seed, Pace: r.cfg.Pace}
		leaders, err := r.route(ctx, anyNode, name)
		if err != nil {
			return err
		}
		for i := range registerWorkers {
			routes := []Route{leaders}
			switch {
			case i%3 == 2 && r.cfg.Releases == nil: // transactions and scripts need newer formats
				r.registers.Workers = append(r.registers.Workers, r.redisRoutes())
				continue
			case i%2 == 1:
				if routes, err = r.routes(ctx, name); err != nil {
					return err
				}
			}
			if i%4 >= 2 {
				routes = byLease(routes)
			}
			r.registers.Workers = append(r.registers.Workers, routes)
		}
	case "adds":
		r.tasks[name] = &Adds{Access: access, Callers: 4, Crowd: 12, Pace: 100 * time.Millisecond}
	case "counters":
		r.tasks[name] = &Counters{Access: access, Callers: 4, Pace: 20 * time.Millisecond}
	case "sessions":
		r.tasks[name] = &Sessions{Access: access, Callers: 4}
	case "listing":
		r.tasks[name] = &Listing{Access: access}
	case "watching":
		r.tasks[name] = &Watching{Access: access, Writers: 4, Watchers: 4}
	case "expiry":
		r.tasks[name] = &Expiry{Access: access, Callers: 20}
	case redisTask:
		r.tasks[name] = newRedisTask(r.redisAddrs(), r.cfg.Seed)
	case pipelinesTask:
		r.tasks[name] = &Pipelines{Addrs: r.redisAddrs(), Callers: 10, Seed: r.cfg.Seed}
	case "ordered":
		r.tasks[name] = &Ordered{Access: access}
	case "reindexing":
		r.tasks[name] = &Ordered{Access: access, Reindex: true}
	case "large":
		r.tasks[name] = &Sessions{Access: access, Callers: 2, Large: true}
	}
	return nil
}

func (r *run) redisAddrs() (addrs []string) {
	for _, node := range r.cluster.Nodes {
		addrs = append(addrs, node.Redis)
	}
	return addrs
}

// redisRoutes returns a route through each node's Redis port.
func (r *run) redisRoutes() []Route {
	var routes []Route
	for _, node := range r.cluster.Nodes {
		to := &redisNode{addr: node.Redis, database: "0"} // see redisDatabases
		routes = append(routes, Route{Name: node.Name + " by Redis", redis: to})
	}
	return routes
}

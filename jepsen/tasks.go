//go:build linux

package jepsen

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/kv"
)

// createBuckets creates the buckets of the tasks, which are spread over all shards.
func (r *run) createBuckets(ctx context.Context, asking *client.Client) error {
	for _, name := range r.cfg.Tasks {
		if name == transactionsTask || name == goRedisTask { // its first write creates one
			continue
		}
		options := kv.BucketOptions{HashTags: name == redisTask || name == limitsTask || name == backupTask}
		// A Redis database would get one slot.
		options.Spread = strings.Contains(workload.RedisDatabases, "="+name)
		if err := testbed.CreateBucket(ctx, asking, name, options); err != nil {
			return err
		}
	}
	return nil
}

// addTask creates the task with a name, which is also that of its bucket.
func (r *run) addTask(ctx context.Context, name string) error {
	access := workload.Access{Dial: r.cluster.Dial, Nodes: len(r.cluster.Nodes), Bucket: name, Seed: r.cfg.Seed}
	batching, ordering := r.redisAddrs()
	switch name {
	case "registers":
		return r.addRegisters(ctx, name)
	case "adds":
		r.tasks[name] = &workload.Adds{Access: access, Callers: 4, Sharing: 12, Pace: 100 * time.Millisecond}
	case "counters":
		r.tasks[name] = &workload.Counters{Access: access, Callers: 4, Pace: 20 * time.Millisecond}
	case "freshness":
		r.tasks[name] = &workload.Freshness{Access: access}
	case "sessions":
		r.tasks[name] = &workload.Sessions{Access: access, Callers: 4}
	case "listing":
		r.tasks[name] = &workload.Listing{Access: access}
	case "watching":
		r.tasks[name] = &workload.Watching{Access: access, Writers: 4, Watchers: 4}
	case "expiry":
		r.tasks[name] = &workload.Expiry{Access: access, Callers: 20}
	case redisTask:
		r.tasks[name] = workload.NewRedis(batching, ordering, r.cfg.Seed)
	case pipelinesTask:
		r.tasks[name] = &workload.Pipelines{Addrs: batching, Callers: 10, Seed: r.cfg.Seed}
	case transactionsTask: // release 1.6.0 can commit a transaction without its script
		r.tasks[name] = workload.NewTransactions(slices.Concat(batching, ordering), r.cfg.Seed, r.history.Now, r.upgraded)
	case "ordered":
		r.tasks[name] = &workload.Ordered{Access: access}
	case "reindexing":
		r.tasks[name] = &workload.Ordered{Access: access, Reindex: true}
	case "large":
		r.tasks[name] = &workload.Sessions{Access: access, Callers: 2, Large: true}
	case limitsTask:
		r.tasks[name] = &workload.Sessions{Access: access, Limits: true}
	case "writer":
		access.Dial = func(ctx context.Context, node int) (*client.Client, error) {
			return r.cluster.DialForAWhile(ctx, node, workload.WriterTimeout, workload.WriterLife)
		}
		r.tasks[name] = workload.NewSharedWriter(access)
	case "retries":
		r.tasks[name] = workload.NewLateRetries(access)
	case httpTask:
		r.tasks[name] = workload.NewHTTP(access, r.apiAddrs(), r.history, r.tally)
	case plainHTTPTask:
		r.tasks[name] = &workload.PlainHTTP{Resends: r.resends(), Addrs: r.apiAddrs(), Bucket: name}
	case goRedisTask:
		start, err := r.cluster.BuildGoRedis(ctx)
		r.tasks[name] = &workload.GoRedis{Resends: r.resends(), Addrs: slices.Concat(batching, ordering), Start: start}
		return err
	case typeScriptTask, pythonTask:
		command, err := r.cluster.DriverCommand(ctx, name)
		r.tasks[name] = workload.NewLibrary(access, command, r.apiAddrs(), r.history, r.tally)
		return err
	case reloadsTask:
		const maxGateways = 3 // so that a larger cluster does not multiply the readers
		r.tasks[name] = &workload.Reloads{Access: access, Gateways: slices.Clone(r.cluster.Nodes[:min(access.Nodes, maxGateways)])}
	case importTask:
		command, err := r.cluster.NewCommand()
		if err != nil {
			return err
		}
		task := workload.NewImports(access, command.Run)
		task.MustOverlap = r.cfg.Faults == nil && r.cfg.Length >= longRun
		r.tasks[name] = task
	case backupTask:
		return r.addBackup(ctx, access)
	}
	return nil
}

// addBackup creates the task backup.
func (r *run) addBackup(ctx context.Context, access workload.Access) error {
	follower, err := r.cluster.NewFollower(ctx, r.cfg.S3Server)
	if err != nil {
		return err
	}
	task := workload.NewBackup(access, follower)
	task.LongAbsences = !r.cfg.Clock
	r.tasks[backupTask] = task
	return nil
}

// addRegisters creates the task registers.
func (r *run) addRegisters(ctx context.Context, name string) error {
	r.registers = &workload.Registers{History: r.history, Tally: r.tally, Seed: r.cfg.Seed, Pace: r.cfg.Pace}
	shared, err := r.zoneRoutes(ctx, name)
	if err != nil {
		return err
	}
	for i := range registerWorkers {
		routes := shared
		switch {
		case i%3 == 2:
			r.registers.Workers = append(r.registers.Workers, r.redisRoutes())
			continue
		case i%2 == 1:
			if routes, err = r.workerRoutes(ctx, name, i); err != nil {
				return err
			}
		}
		if i%4 >= 2 {
			routes = workload.Reading(kv.Lease, routes)
		}
		r.registers.Workers = append(r.registers.Workers, routes)
	}
	through, err := r.routes(ctx, name)
	if err != nil {
		return err
	}
	r.registers.AddLeaderReads(shared, through)
	return nil
}

// apiAddrs returns the nodes' HTTP ports.
func (r *run) apiAddrs() (addrs []string) {
	for _, node := range r.cluster.Nodes {
		addrs = append(addrs, node.API)
	}
	return addrs
}

// redisAddrs returns the Redis ports of the nodes that have batch semantics, and of those with default settings.
func (r *run) redisAddrs() (batching, ordering []string) {
	for i, node := range r.cluster.Nodes {
		if r.cfg.batchesRedis(i) {
			batching = append(batching, node.Redis)
		} else {
			ordering = append(ordering, node.Redis)
		}
	}
	return batching, ordering
}

// redisRoutes returns a route through each Redis port that accepts writes across slots.
func (r *run) redisRoutes() []workload.Route {
	var routes []workload.Route
	for i, node := range r.cluster.Nodes {
		if r.cfg.batchesRedis(i) {
			routes = append(routes, workload.RedisRoute(node.Name, node.Redis))
		}
	}
	return routes
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/sharding"
)

const zoneCount = 3

// deployment is a cluster of manykv or Valkey for bench-growth, bench-mixes, bench-expiry, bench-replace or bench-steady.
type deployment struct {
	*processes
	program string // the nodes' program
	load    string // the clients' program; see ./load
	// protocol is the only one that the cluster speaks; "" for manykv, which speaks several.
	protocol string
	zones    bool
	crowded  bool // dozens of nodes share the disk, so they get small reserves, and with them small journals and tables
	// databases has the bucket of each Redis database; nil: only bucketName.
	databases []string
	// The nodes' addresses for the Go client, for Redis clients and for HTTP.
	addrs, redis, http []string
}

// loadProgram returns the path of the load program that has the Go client of a manykv program.
func loadProgram(manykv string) string { return manykv + "-load" }

func zoneName(i int) string { return fmt.Sprint("z", 1+i%zoneCount) }

func (d *deployment) config() string { return filepath.Join(d.dir, "certs", "client.toml") }

// command runs a command of manykv, and returns its standard output.
func (d *deployment) command(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, d.program, args...)
	cmd.Env = append(cmd.Environ(), "MANYKV_CONFIG="+d.config())
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", cmd, err, exit.Stderr)
	}
	return out, err
}

// do runs commands of manykv until one fails.
func (d *deployment) do(ctx context.Context, commands ...[]string) error {
	for _, args := range commands {
		if _, err := d.command(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

var awaitSettled = []string{"status", "--wait", startTime.String(), "--timeout", callTimeout.String()}

// found starts a new manykv cluster with an empty bucket.
func (d *deployment) found(ctx context.Context, o *options, count int) error {
	for range count {
		if err := d.reservePorts(); err != nil {
			return err
		}
	}
	certs := filepath.Dir(d.config())
	if err := d.do(ctx,
		[]string{"cert", "ca", "--dir", certs, "--cluster", "bench"},
		[]string{"cert", "client", "app", "--dir", certs, "--addr", strings.Join(d.addrs, ",")},
	); err != nil {
		return err
	}
	for range count {
		if err := d.startNode(ctx, o, "--bootstrap-expect", fmt.Sprint(count)); err != nil {
			return err
		}
	}
	return d.do(ctx, awaitSettled, []string{"bucket", "create", bucketName})
}

// growTo adds nodes one by one. Each waits for the splits and moves that the one before has caused.
func (d *deployment) growTo(ctx context.Context, o *options, count int) error {
	for i := len(d.all); i < count; i++ {
		if err := d.reservePorts(); err != nil {
			return err
		}
		if err := d.startNode(ctx, o); err != nil {
			return err
		}
		if err := d.do(ctx, []string{"node", "add", d.addrs[i], "--within", o.settle.String()}); err != nil {
			return err
		}
	}
	return d.do(ctx, awaitSettled)
}

// resume continues the suspended nodes of a manykv cluster, and waits until none is considered down or slow.
func (d *deployment) resume(ctx context.Context) error {
	const elections = 3 * time.Second // the nodes first elect and balance their leaders
	if err := errors.Join(d.signal(syscall.SIGCONT), pause(ctx, elections)); err != nil {
		return err
	}
	return d.await(ctx, func(ctx context.Context) error {
		out, err := d.command(ctx, slices.Concat(awaitSettled, []string{"--json"})...)
		if err != nil {
			return err
		}
		var status struct {
			Verdict struct{ Level, Summary string }
		}
		if err := json.Unmarshal(out, &status); err != nil {
			return err
		}
		if status.Verdict.Level != "healthy" {
			return fmt.Errorf("the cluster is not healthy after its suspension: %s", status.Verdict.Summary)
		}
		return nil
	})
}

// reservePorts chooses the addresses of one more node.
func (d *deployment) reservePorts() error {
	addrs, err := freeport.Addrs(3)
	if err != nil {
		return err
	}
	d.addrs, d.redis, d.http = append(d.addrs, addrs[0]), append(d.redis, addrs[1]), append(d.http, addrs[2])
	return nil
}

// startNode starts the next node that has addresses.
func (d *deployment) startNode(ctx context.Context, o *options, flags ...string) error {
	i := len(d.all)
	name := fmt.Sprint("n", i+1)
	if err := d.do(ctx, []string{"cert", "node", name, "--dir", filepath.Dir(d.config())}); err != nil {
		return err
	}
	args := []string{
		"server", "--data-dir", name, "--listen", d.addrs[i], "--join", strings.Join(d.addrs, ","),
		"--ca-file", "certs/ca.crt", "--gossip-key-file", "certs/gossip.key",
		"--cert-file", "certs/" + name + ".crt", "--key-file", "certs/" + name + ".key",
		"--http", d.http[i], "--api", d.http[i], "--pprof", "--redis", d.redis[i], "--redis-databases", d.redisDatabases(),
	}
	if d.crowded {
		args = append(args, "--disk-reserve-bytes", "64MiB")
	}
	if o.memory != defaultMemory {
		args = append(args, "--memory", o.memory)
	}
	if o.valueCache > 0 {
		args = append(args, "--value-cache-bytes", fmt.Sprint(o.valueCache))
	}
	if d.zones {
		args = append(args, "--zone", zoneName(i))
	}
	return d.run(d.program, append(args, flags...)...)
}

// redisDatabases returns the setting redis_databases.
func (d *deployment) redisDatabases() string {
	if d.databases == nil {
		return "0=" + bucketName
	}
	var all []string
	for i, bucket := range d.databases {
		all = append(all, fmt.Sprint(i, "=", bucket))
	}
	return strings.Join(all, ",")
}

// fatalPairs returns the number of pairs of nodes whose loss stops a data shard.
func (d *deployment) fatalPairs(ctx context.Context) (int, error) {
	shards, err := d.listShards(ctx)
	return countFatalPairs(shards), err
}

func (d *deployment) listShards(ctx context.Context) ([]listedShard, error) {
	out, err := d.command(ctx, "shard", "list", "--json")
	if err != nil {
		return nil, err
	}
	var shards []listedShard
	if err := json.Unmarshal(out, &shards); err != nil {
		return nil, fmt.Errorf("shard list: %w", err)
	}
	return shards, nil
}

// listedShard is a row of `manykv shard list`.
type listedShard struct {
	Shard    sharding.Shard `json:"shard"`
	Replicas []string       `json:"replicas"`
}

// countFatalPairs counts the pairs of nodes that share a data shard: any two are a majority of three replicas.
func countFatalPairs(shards []listedShard) int {
	pairs := make(map[[2]string]bool)
	for _, s := range shards {
		if s.Shard == sharding.Meta {
			continue
		}
		names := slices.Sorted(slices.Values(s.Replicas))
		for i, first := range names {
			for _, second := range names[i+1:] {
				pairs[[2]string{first, second}] = true
			}
		}
	}
	return len(pairs)
}

// startValkey starts a primary with up to two replicas, or a Valkey Cluster with such a set for every three nodes.
func (d *deployment) startValkey(ctx context.Context, count int) error {
	if count <= nodes {
		r, err := startRedis(ctx, d.processes, d.program, count)
		if err != nil {
			return err
		}
		d.protocol, d.redis = "redis", []string{r.addr}
		return r.close()
	}
	first, err := freeport.Row(2 * count) // the second half is for the cluster bus
	if err != nil {
		return err
	}
	d.protocol = "redis-cluster"
	for i := range count {
		port := fmt.Sprint(first + i)
		d.redis = append(d.redis, "127.0.0.1:"+port)
		if err := d.run(d.program, "--port", port, "--bind", "127.0.0.1", "--save", "", "--repl-diskless-sync-delay", "0",
			"--appendonly", "yes", "--appendfsync", "always", "--appenddirname", port, "--dbfilename", port+".rdb",
			"--cluster-enabled", "yes", "--cluster-port", fmt.Sprint(first+count+i), "--cluster-config-file", port+".conf",
		); err != nil {
			return err
		}
	}
	return d.formValkeyCluster(ctx, first)
}

// formValkeyCluster makes every third server a primary with an equal share of the slots, and the next two its replicas.
func (d *deployment) formValkeyCluster(ctx context.Context, firstPort int) (err error) {
	const slots = 16384
	count := len(d.redis)
	var servers []*redis.Client
	var primary string
	for i, addr := range d.redis {
		if err := d.await(ctx, func(context.Context) error { return probe(addr) }); err != nil {
			return err
		}
		c := redis.NewClient(&redis.Options{Addr: addr})
		defer func() { err = errors.Join(err, c.Close()) }()
		servers = append(servers, c)
		if err := c.Do(ctx, "cluster", "meet", "127.0.0.1", firstPort, firstPort+count).Err(); err != nil {
			return err
		}
		if i%nodes == 0 {
			if primary, err = c.ClusterMyID(ctx).Result(); err != nil {
				return err
			}
			err = c.Do(ctx, "cluster", "addslotsrange", slots*i/count, slots*(i+nodes)/count-1).Err()
		} else {
			// This fails until the replica has learned of its primary.
			err = d.await(ctx, func(ctx context.Context) error { return c.ClusterReplicate(ctx, primary).Err() })
		}
		if err != nil {
			return err
		}
	}
	return d.await(ctx, func(ctx context.Context) error {
		for _, c := range servers {
			state := c.ClusterInfo(ctx).Val() + c.Info(ctx, "replication").Val()
			if !strings.Contains(state, "cluster_state:ok") || strings.Contains(state, "master_link_status:down") {
				return fmt.Errorf("%v is not ready: %s", c, state)
			}
		}
		return nil
	})
}

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/internal/freeport"
)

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

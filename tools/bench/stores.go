package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	etcd "go.etcd.io/etcd/client/v3"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/tools/bench/adapter"
)

// running is a running store.
type running struct {
	store   benchload.Store
	version string
	close   func() error // closes the client
	addr    string       // the address of the primary, if the store speaks the Redis protocol
}

const nodes = 3

// lastingPorts returns the first of count free ports, and the same one at each later start in dir.
func lastingPorts(dir string, count int) (int, error) {
	file := filepath.Join(dir, "port")
	if text, err := os.ReadFile(file); err == nil {
		return strconv.Atoi(string(text))
	}
	first, err := freeport.Row(count)
	if err != nil {
		return 0, err
	}
	return first, os.WriteFile(file, []byte(strconv.Itoa(first)), 0o644)
}

// startEtcd starts three members on loopback.
func startEtcd(ctx context.Context, p *processes, o *options) (*running, error) {
	first, err := lastingPorts(p.dir, 2*nodes) // members store each other's addresses
	if err != nil {
		return nil, err
	}
	var peers, endpoints []string
	for i := range nodes {
		peers = append(peers, fmt.Sprintf("http://127.0.0.1:%d", first+i))
		endpoints = append(endpoints, fmt.Sprintf("http://127.0.0.1:%d", first+nodes+i))
	}
	for i := range nodes {
		if err := p.run(o.etcd, etcdArgs(i, filepath.Join(p.dir, fmt.Sprintf("m%d", i)), peers, endpoints)...); err != nil {
			return nil, err
		}
	}
	return connectEtcd(ctx, p, endpoints)
}

// etcdArgs returns the arguments of the i-th member: etcd's defaults, except for a larger quota, for
// the revisions that the load creates.
func etcdArgs(i int, dir string, peers, endpoints []string) []string {
	const quota = 8 << 30
	var members []string
	for at, peer := range peers {
		members = append(members, fmt.Sprintf("m%d=%s", at, peer))
	}
	return []string{
		"--name", fmt.Sprintf("m%d", i), "--data-dir", dir, "--initial-cluster", strings.Join(members, ","),
		"--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i],
		"--listen-client-urls", endpoints[i], "--advertise-client-urls", endpoints[i],
		"--quota-backend-bytes", fmt.Sprint(quota), "--log-level", "error", "--logger", "zap",
	}
}

// connectEtcd waits until the members accept writes.
func connectEtcd(ctx context.Context, p *processes, endpoints []string) (*running, error) {
	c, err := etcd.New(etcd.Config{Endpoints: endpoints})
	if err != nil {
		return nil, err
	}
	if err := p.await(ctx, func(ctx context.Context) error {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := c.Put(attempt, "ready", "")
		return err
	}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	member, err := c.Status(ctx, endpoints[0])
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &running{store: etcdStore{c}, version: "etcd " + member.Version, close: c.Close}, nil
}

type etcdStore struct{ c *etcd.Client }

func (s etcdStore) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	out := make([]*kv.Pair, len(keys))
	if len(keys) == 1 {
		got, err := s.c.Get(ctx, keys[0])
		if err != nil {
			return nil, err
		}
		for _, pair := range got.Kvs {
			out[0] = &kv.Pair{Key: keys[0], Value: pair.Value}
		}
		return out, nil
	}
	ops := make([]etcd.Op, len(keys))
	for i, key := range keys {
		ops[i] = etcd.OpGet(key)
	}
	got, err := s.c.Txn(ctx).Then(ops...).Commit()
	if err != nil {
		return nil, err
	}
	for i, r := range got.Responses {
		for _, pair := range r.GetResponseRange().Kvs {
			out[i] = &kv.Pair{Key: keys[i], Value: pair.Value}
		}
	}
	return out, nil
}

// SetMany puts only the last value of each key, because a Txn cannot put a key twice.
func (s etcdStore) SetMany(ctx context.Context, pairs []kv.Pair) error {
	if len(pairs) == 1 {
		_, err := s.c.Put(ctx, pairs[0].Key, string(pairs[0].Value))
		return err
	}
	last := make(map[string]int, len(pairs))
	for i := range pairs {
		last[pairs[i].Key] = i
	}
	var ops []etcd.Op
	for i := range pairs {
		if last[pairs[i].Key] == i {
			ops = append(ops, etcd.OpPut(pairs[i].Key, string(pairs[i].Value)))
		}
	}
	_, err := s.c.Txn(ctx).Then(ops...).Commit()
	return err
}

func (s etcdStore) DeleteMany(ctx context.Context, keys []string) error {
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	ops := make([]etcd.Op, len(keys))
	for i, key := range keys {
		ops[i] = etcd.OpDelete(key)
	}
	_, err := s.c.Txn(ctx).Then(ops...).Commit()
	return err
}

// startRedis starts count servers of Redis or Valkey that sync every command: a primary and its replicas.
func startRedis(ctx context.Context, p *processes, program string, count int) (*running, error) {
	first, err := freeport.Row(count)
	if err != nil {
		return nil, err
	}
	for i := range count {
		dir := filepath.Join(p.dir, fmt.Sprintf("r%d", i))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
		args := []string{"--port", fmt.Sprint(first + i), "--bind", "127.0.0.1", "--dir", dir, "--appendonly", "yes", "--appendfsync", "always", "--save", ""}
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1", fmt.Sprint(first))
		}
		if err := p.run(program, args...); err != nil {
			return nil, err
		}
	}
	return connectRedis(ctx, p, program, first, count-1)
}

// startKvrocks starts a Kvrocks server that syncs every write.
func startKvrocks(ctx context.Context, p *processes, o *options, smallCaches bool) (*running, error) {
	port, err := freeport.Row(1)
	if err != nil {
		return nil, err
	}
	args := []string{"--port", fmt.Sprint(port), "--bind", "127.0.0.1", "--dir", filepath.Join(p.dir, "kvrocks"), "--log-dir", "stdout", "--rocksdb.write_options.sync", "yes"}
	if smallCaches {
		args = append(args, "--rocksdb.block_cache_size", "128") // MiB
	} else if o.kvrocksCache > 0 {
		args = append(args, "--rocksdb.block_cache_size", fmt.Sprint(o.kvrocksCache))
	}
	if err := p.run(o.kvrocks, args...); err != nil {
		return nil, err
	}
	return connectRedis(ctx, p, o.kvrocks, port, 0)
}

// connectRedis connects to a server of the Redis protocol, and waits until a write reaches all its replicas.
func connectRedis(ctx context.Context, p *processes, program string, port, replicas int) (*running, error) {
	addr := fmt.Sprintf("127.0.0.1:%d", port)
	c := redis.NewClient(&redis.Options{Addr: addr, PoolSize: 1 << 7, ReadTimeout: callTimeout, WriteTimeout: callTimeout})
	if err := p.await(ctx, func(ctx context.Context) error {
		if err := probe(addr); err != nil {
			return err
		}
		if err := c.Set(ctx, "ready", "", 0).Err(); err != nil || replicas == 0 {
			return err
		}
		if got, err := c.Wait(ctx, replicas, time.Second).Result(); err != nil || got < int64(replicas) {
			return fmt.Errorf("%d replicas have the first write, want %d: %w", got, replicas, err)
		}
		return nil
	}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &running{store: adapter.Redis{Client: c, Wait: replicas > 0}, addr: addr, version: redisVersion(ctx, program), close: c.Close}, nil
}

// probe returns an error until a server listens at addr. A Redis client would log each refused connection.
func probe(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// redisVersion returns the name and version of a Redis, Valkey or Kvrocks program.
func redisVersion(ctx context.Context, program string) string {
	version := output(ctx, program, "--version")
	if words := strings.Fields(version); len(words) > 2 { // "Valkey server v=9.1.0 …", "kvrocks version 2.14.0 …"
		version = title(words[0]) + " " + strings.TrimPrefix(words[2], "v=")
	}
	return version
}

package main

import (
	"context"
	"errors"
	"strings"

	"github.com/manykv/manykv/jepsen/testbed"
)

// deployment is the servers of one store. Those of manykv come from package testbed; see manykv.go.
type deployment struct {
	*processes
	program  string // the servers' program
	loader   string // the clients' program; see ./load
	isValkey bool
	// protocol is the only one that the cluster speaks; "" for manykv, which speaks several.
	protocol string
	// The addresses of the started nodes for Redis clients and, only with manykv, for HTTP.
	redis, http []string

	// These fields configure manykv, and must be set before start.
	buckets  []string // the spread buckets to create, by the number of their Redis database; nil: the default databases
	settings []string // variables for all nodes
	zones    bool     // set to spread the nodes over three zones
	spares   int      // the number of nodes that growTo can add

	bed *testbed.Cluster // nil until found, and for other stores
}

// newDeployment returns a deployment without servers, in a temporary directory. The caller must call remove.
func newDeployment(o *options, store string) (*deployment, error) {
	p, err := newProcesses(store)
	if err != nil {
		return nil, err
	}
	return &deployment{
		processes: p, program: o.program(store), loader: o.loader(store), isValkey: store == valkey, buckets: []string{bucketName},
	}, nil
}

// program returns the server program of a store, whose name may have a suffix such as "-redis" or "-4GiB".
func (o *options) program(store string) string {
	store, _, _ = strings.Cut(store, "-")
	return map[string]string{
		current: o.manykv, separate: o.manykv, released: o.release,
		valkey: o.valkey, "redis": o.redis, "kvrocks": o.kvrocks, "etcd": o.etcd,
	}[store]
}

// loader returns the load program of a store. Only a release's Go client needs a build of its own.
func (o *options) loader(store string) string {
	if store == released {
		return o.release + "-load"
	}
	return o.manykv + "-load"
}

// withDeployment calls use with a new cluster, so that no measurement inherits the background work of another.
func withDeployment(ctx context.Context, o *options, about *report, store string, count int, use func(*deployment) error) error {
	d, err := newDeployment(o, store)
	if err != nil {
		return err
	}
	return d.serve(ctx, o, about, count, use)
}

// serve starts the servers, calls use, and removes the deployment.
func (d *deployment) serve(ctx context.Context, o *options, about *report, count int, use func(*deployment) error) (err error) {
	defer func() { err = errors.Join(d.withLogs(err), d.remove()) }()
	about.addVersion(d.programVersion(ctx))
	if err := d.start(ctx, o, count); err != nil {
		return err
	}
	return use(d)
}

// start starts a new cluster of manykv or Valkey.
func (d *deployment) start(ctx context.Context, o *options, count int) error {
	if d.isValkey {
		return d.startValkey(ctx, count)
	}
	return d.found(ctx, o, count)
}

// programVersion describes the program of manykv or Valkey for a caption.
func (d *deployment) programVersion(ctx context.Context) string {
	if d.isValkey {
		return redisVersion(ctx, d.program)
	}
	return manykvVersion(ctx, d.program)
}

// restartNode stops the i-th server, and starts it again with more variables. No server may have been killed.
func (d *deployment) restartNode(i int, env ...string) error {
	if err := d.all[i].Stop(stopTime); err != nil {
		return err
	}
	if d.bed != nil {
		env = append(d.nodeSettings(i), env...)
	}
	return d.all[i].StartWith(env...)
}

// remove kills the servers, because nodes that are asked to stop would first hand over their leaderships. Then it
// deletes their directory.
func (d *deployment) remove() error {
	err := d.killAll()
	if d.bed != nil {
		err = errors.Join(err, d.bed.Close())
	}
	return errors.Join(err, d.processes.remove())
}

// cpuSeconds returns the CPU time that the servers and their children use while work runs.
func (d *deployment) cpuSeconds(work func() error) (float64, error) {
	before, err := cpuTime(d.pids())
	if err = errors.Join(err, work()); err != nil {
		return 0, err
	}
	after, err := cpuTime(d.pids())
	return (after - before).Seconds(), err
}

package main

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/internal/freeport"
)

// bench-redis compares the port for Redis clients with Redis itself. All servers run at the same time and are
// measured in turn, because the machine's speed changes over minutes; idle ones use 2 % of the CPU time.
//
// redis-benchmark compares with a single Redis server without replicas and persistence, its fastest setup.

const (
	benchmarkClients = 50
	// firstRequests is the number of requests of the first run, which shows how many fit into the duration.
	firstRequests = 2000
)

// portRow is a command for redis-benchmark.
type portRow struct {
	name     string
	args     []string
	pipeline int
	reads    bool
	speed    map[string][]float64 // requests per second, by target and round
}

// portTargets are the servers under test.
type portTargets struct {
	names []string
	ports map[string]int
}

// The columns of the table.
const (
	redisAlone  = "Redis"
	manykvPort  = "manykv"
	manykvLease = "manykv, lease reads"
)

// portKey returns a key as redis-benchmark makes it.
func portKey(i int) string { return fmt.Sprintf("key:%012d", i) }

func portRows(value string) (rows []*portRow) {
	const key = "key:__rand_int__"
	several := func(command string, n int, one ...string) []string {
		return append([]string{command}, slices.Repeat(one, n)...)
	}
	for _, pipeline := range []int{1, 16} {
		for _, r := range []portRow{
			{name: "GET", args: []string{"GET", key}, reads: true},
			{name: "SET", args: []string{"SET", key, value}},
			{name: "INCR", args: []string{"INCR", "counter:__rand_int__"}},
			{name: "MGET of 100", args: several("MGET", 100, key), reads: true},
			{name: "MSET of 100", args: several("MSET", 100, key, value)},
		} {
			r.pipeline, r.speed = pipeline, make(map[string][]float64)
			rows = append(rows, &r)
		}
	}
	return rows
}

func runRedisPort(ctx context.Context, o *options, about *report) (err error) {
	p, err := newProcesses("redis")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.remove()) }()
	targets, err := startPortTargets(ctx, p, o)
	if err == nil {
		err = targets.addLeaseNode(ctx, p, o)
	}
	if err != nil {
		return p.withLogs(err)
	}
	about.Versions = []string{manykvVersion(ctx, o.manykv), redisVersion(ctx, o.redis)}

	rows := portRows(strings.Repeat("x", o.value))
	for _, r := range rows {
		if err := r.measure(ctx, o, targets); err != nil {
			return err
		}
	}
	text := fmt.Sprintf("%s%d connections, values of %d bytes, %d keys; %v of each store in turn, %d rounds. Requests per second, and medians of the ratios.\n\n%s",
		about.heading(), benchmarkClients, o.value, o.keys, o.duration, o.rounds, portTable(rows))
	return o.publish("redis", text)
}

// startPortTargets starts a cluster and a single Redis server, with the same data.
func startPortTargets(ctx context.Context, p *processes, o *options) (*portTargets, error) {
	alone, err := freeport.Row(1)
	if err != nil {
		return nil, err
	}
	if err := p.run(o.redis, "--port", fmt.Sprint(alone), "--bind", "127.0.0.1", "--save", "", "--dir", p.dir); err != nil {
		return nil, err
	}
	first, err := freeport.Row(nodes)
	if err != nil {
		return nil, err
	}
	if err := p.up(ctx, o, "--redis", fmt.Sprint(first)); err != nil {
		return nil, err
	}
	t := &portTargets{names: []string{redisAlone, manykvPort}, ports: map[string]int{redisAlone: alone, manykvPort: first}}
	return t, t.fill(ctx, o)
}

// addLeaseNode restarts the second node with lease reads, and adds it as a target.
func (t *portTargets) addLeaseNode(ctx context.Context, p *processes, o *options) error {
	if err := endByPID(ctx, p.manykvPath("n2.pid")); err != nil {
		return err
	}
	if err := p.run(o.manykv, "server", "--config", p.manykvPath("n2.toml"), "--redis-read", "lease"); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, o.manykv, "status", "--config", p.clientConfig(), "--wait", startTime.String()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("status: %w: %s", err, out)
	}
	t.names, t.ports[manykvLease] = append(t.names, manykvLease), t.ports[manykvPort]+1
	return nil
}

// endByPID stops a node as an operator does, and waits until it has exited.
func endByPID(ctx context.Context, file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		return err
	}
	return await(ctx, func(context.Context) error {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("process %d is still running: %w", pid, err)
		}
		return nil
	})
}

// fill sets every key that redis-benchmark reads.
func (t *portTargets) fill(ctx context.Context, o *options) error {
	const page = 1000
	value := strings.Repeat("x", o.value)
	for _, name := range []string{redisAlone, manykvPort} {
		c := redis.NewClient(&redis.Options{Addr: fmt.Sprintf("127.0.0.1:%d", t.ports[name]), ReadTimeout: callTimeout})
		err := await(ctx, func(ctx context.Context) error { return c.Set(ctx, "ready", "", 0).Err() })
		for from := 0; from < o.keys && err == nil; from += page {
			var pairs []any
			for i := from; i < min(from+page, o.keys); i++ {
				pairs = append(pairs, portKey(i), value)
			}
			err = c.MSet(ctx, pairs...).Err()
		}
		if err := errors.Join(err, c.Close()); err != nil {
			return fmt.Errorf("fill %s: %w", name, err)
		}
	}
	return nil
}

// measure runs redis-benchmark with the command on each server in turn.
func (r *portRow) measure(ctx context.Context, o *options, t *portTargets) error {
	requests := make(map[string]int)
	for round, name := range inTurn(o.rounds+1, t.names) { // the first round is a warm-up
		if name == manykvLease && !r.reads {
			continue
		}
		speed, err := r.benchmark(ctx, o, t.ports[name], max(firstRequests, requests[name]))
		if err != nil {
			return fmt.Errorf("%s on %s: %w", r.name, name, err)
		}
		requests[name] = int(speed * o.duration.Seconds())
		if round > 0 {
			r.speed[name] = append(r.speed[name], speed)
			fmt.Fprintf(os.Stderr, "%-12s pipeline %2d  %-20s %9.0f requests/s\n", r.name, r.pipeline, name, speed)
		}
	}
	return nil
}

// benchmark returns the requests per second that redis-benchmark reports.
func (r *portRow) benchmark(ctx context.Context, o *options, port, requests int) (float64, error) {
	args := append([]string{"-p", fmt.Sprint(port), "-c", fmt.Sprint(benchmarkClients), "-P", fmt.Sprint(r.pipeline), "-n", fmt.Sprint(requests), "-r", fmt.Sprint(o.keys), "--csv"}, r.args...)
	out, err := exec.CommandContext(ctx, "redis-benchmark", args...).Output()
	if err != nil {
		return 0, fmt.Errorf("redis-benchmark: %w: %.500s", err, out)
	}
	lines, err := csv.NewReader(strings.NewReader(string(out))).ReadAll()
	if err != nil || len(lines) != 2 || len(lines[1]) < 2 {
		return 0, fmt.Errorf("redis-benchmark printed %.500q: %w", out, err)
	}
	return strconv.ParseFloat(lines[1][1], 64)
}

func portTable(rows []*portRow) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| redis-benchmark | pipeline | %s | %s | ÷ | %s | ÷ |\n|---|--:|--:|--:|--:|--:|--:|\n", redisAlone, manykvPort, manykvLease)
	for _, r := range rows {
		fmt.Fprintf(&b, "| %s | %d | %s | %s | %s |", r.name, r.pipeline, thousands(median(r.speed[redisAlone])), thousands(median(r.speed[manykvPort])), ratioOf(r.speed[manykvPort], r.speed[redisAlone]))
		if r.reads {
			fmt.Fprintf(&b, " %s | %s |\n", thousands(median(r.speed[manykvLease])), ratioOf(r.speed[manykvLease], r.speed[redisAlone]))
		} else {
			b.WriteString(" | |\n")
		}
	}
	return b.String()
}

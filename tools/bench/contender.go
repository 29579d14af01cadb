package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/benchload"
)

// contender is what bench-growth measures at once: one cluster, or the separate clusters of the baseline.
type contender struct {
	role      string // current, or one of comparisons
	clusters  []*deployment
	idle      float64 // the cores that all nodes use without load
	pairs     int     // the pairs of nodes whose loss stops a data shard; 0 if they are not counted
	suspended bool    // set while the nodes are stopped with SIGSTOP
}

// outcome is the result of one measurement.
type outcome struct {
	cost       float64 // µs of the nodes' CPU time for each key, without their idle time
	clientCost float64 // µs of the clients' CPU time for each key
	busiest    float64 // the busiest node's CPU time ÷ the mean
	rate       float64 // keys per second
	latency    float64 // the median time of a call, in ms
	failed     int64   // number of failed calls
}

func (c *contender) pids() (pids []int) {
	for _, d := range c.clusters {
		pids = append(pids, d.pids()...)
	}
	return pids
}

// keep removes all clusters but the first count.
func (c *contender) keep(count int) (err error) {
	count = min(count, len(c.clusters))
	for _, d := range c.clusters[count:] {
		err = errors.Join(err, d.remove())
	}
	c.clusters = c.clusters[:count]
	return err
}

// suspend stops all nodes, so that they use no CPU time.
func (c *contender) suspend() (err error) {
	for _, d := range c.clusters {
		err = errors.Join(err, d.signal(syscall.SIGSTOP))
	}
	c.suspended = true
	return err
}

// resume undoes suspend, and waits until the nodes have recovered from it.
func (c *contender) resume(ctx context.Context) error {
	if !c.suspended {
		return nil
	}
	c.suspended = false
	running := slices.DeleteFunc(slices.Clone(c.clusters), func(d *deployment) bool { return len(d.all) == 0 })
	var all errgroup.Group
	for _, d := range running {
		all.Go(func() error { return d.resume(ctx) })
	}
	return all.Wait()
}

// cpuOf returns the CPU time that each process uses while work runs, and how long that takes.
func cpuOf(pids []int, work func() error) (used []time.Duration, took time.Duration, err error) {
	start := time.Now()
	before, err := processCPU(pids)
	if err != nil {
		return nil, 0, err
	}
	if err := work(); err != nil {
		return nil, 0, err
	}
	used, err = processCPU(pids)
	for i := range used {
		used[i] -= before[i]
	}
	return used, time.Since(start), err
}

func totalSeconds(times []time.Duration) (total float64) {
	for _, t := range times {
		total += t.Seconds()
	}
	return total
}

// survey sets c.pairs, and c.idle once the nodes have finished the background work that filling has left.
func (c *contender) survey(ctx context.Context) (err error) {
	if c.role == current || c.role == released {
		if c.pairs, err = c.clusters[0].fatalPairs(ctx); err != nil {
			return err
		}
	}
	if err := pause(ctx, quietAfterWrites); err != nil {
		return err
	}
	var cores []float64
	for range idleSamples {
		used, took, err := cpuOf(c.pids(), func() error { return pause(ctx, quietTime) })
		if err != nil {
			return err
		}
		cores = append(cores, totalSeconds(used)/took.Seconds())
	}
	c.idle = median(cores)
	return nil
}

// idleSamples lets the median ignore a late compaction.
const idleSamples = 3

// loadCommand returns the command of a client process of the cluster.
func (d *deployment) loadCommand(ctx context.Context, o *options, protocol string, flags ...string) *exec.Cmd {
	addrs := d.redis
	if d.protocol != "" {
		protocol = d.protocol
	} else if protocol == "http" {
		addrs = d.http
	}
	args := []string{
		"--protocol", protocol, "--addrs", strings.Join(addrs, ","), "--config", d.config(), "--bucket", bucketName,
		"--keys", fmt.Sprint(o.keys * len(d.all) / nodes), "--key-size", fmt.Sprint(keySize), "--value-size", fmt.Sprint(o.value),
		"--batch", fmt.Sprint(o.batch), "--duration", o.duration.String(),
	}
	cmd := exec.CommandContext(ctx, d.loader, append(args, flags...)...)
	cmd.Stderr = os.Stderr
	return cmd
}

// fill writes all keys, also those that the cluster already has: a write caches a value, but a move does not.
func (d *deployment) fill(ctx context.Context, o *options) error {
	const callers = 4 // dozens of nodes share the processors, so more would only queue
	cmd := d.loadCommand(ctx, o, "go", "--op", "fill", "--callers", fmt.Sprint(callers), "--batch", fmt.Sprint(o.growBatch()))
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	return nil
}

// loadProcess is a running client process.
type loadProcess struct {
	*exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startLoad(cmd *exec.Cmd) (*loadProcess, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return &loadProcess{cmd, in, bufio.NewReader(out)}, cmd.Start()
}

// loadCommands returns the commands of all client processes of a workload.
func (c *contender) loadCommands(ctx context.Context, o *options, w workload) (all []*exec.Cmd) {
	for _, d := range c.clusters {
		for i := range w.processes * setsOf(len(d.all)) {
			flags := []string{"--op", w.op, "--callers", fmt.Sprint(w.callers), "--read", w.read.String()}
			if d.zones {
				flags = append(flags, "--zone", zoneName(i))
			}
			all = append(all, d.loadCommand(ctx, o, w.protocol, flags...))
		}
	}
	return all
}

// maxStarting limits the clients that connect and warm up at once, so that their handshakes don't time out.
const maxStarting = 16

// measure runs a workload once. Unless profile is "", it is the prefix of files for CPU profiles.
func (c *contender) measure(ctx context.Context, o *options, w workload, profile string) (_ outcome, err error) {
	commands := c.loadCommands(ctx, o, w)
	if profile != "" {
		commands[0].Args = append(commands[0].Args, "--profile", profile+"-client.prof")
	}
	pids := c.pids()
	nodeCount := len(pids)
	var clients []*loadProcess
	defer func() {
		for _, p := range clients {
			err = errors.Join(err, p.in.Close(), p.Wait())
		}
	}()
	for wave := range slices.Chunk(commands, maxStarting) {
		for _, cmd := range wave {
			p, err := startLoad(cmd)
			if err != nil {
				return outcome{}, err
			}
			clients, pids = append(clients, p), append(pids, p.Process.Pid)
		}
		for _, p := range clients[len(clients)-len(wave):] {
			if _, err := p.out.ReadString('\n'); err != nil {
				return outcome{}, fmt.Errorf("wait for a client to warm up: %w", err)
			}
		}
	}
	var profiles errgroup.Group
	if profile != "" {
		profiles.Go(func() error { return c.clusters[0].profileNodes(ctx, profile, o.duration) })
	}
	results := make([]benchload.Result, len(clients))
	used, took, err := cpuOf(pids, func() error { return collect(clients, results) })
	if err = errors.Join(err, profiles.Wait()); err != nil {
		return outcome{}, err
	}
	return c.outcomeOf(results, used[:nodeCount], used[nodeCount:], took)
}

// collect lets all clients measure at once, and waits for their results.
func collect(clients []*loadProcess, results []benchload.Result) error {
	for _, p := range clients {
		if _, err := io.WriteString(p.in, "\n"); err != nil {
			return err
		}
	}
	for i, p := range clients {
		if err := json.NewDecoder(p.out).Decode(&results[i]); err != nil {
			return fmt.Errorf("read a client's result: %w", err)
		}
	}
	return nil
}

func (c *contender) outcomeOf(results []benchload.Result, nodeCPU, clientCPU []time.Duration, took time.Duration) (s outcome, err error) {
	var keys float64
	var latencies []float64
	for _, r := range results {
		keys += float64(r.Keys)
		s.rate += r.KeysPerSec
		s.failed += r.Errors
		latencies = append(latencies, r.P50)
		if r.Errors > 0 {
			progress("%d calls failed, the first: %s", r.Errors, r.FirstError)
		}
	}
	if keys == 0 {
		return s, errors.New("no call succeeded")
	}
	const microseconds = 1e6 // in a second
	total := totalSeconds(nodeCPU)
	s.cost = (total - c.idle*took.Seconds()) * microseconds / keys
	if s.cost <= 0 {
		return s, errors.New("the nodes got less CPU time under load than while idle: the machine is busy with other work")
	}
	s.clientCost = totalSeconds(clientCPU) * microseconds / keys
	s.busiest = slices.Max(nodeCPU).Seconds() * float64(len(nodeCPU)) / total
	s.latency = median(latencies)
	return s, nil
}

// profileNodes writes profiles of every node's CPU time and allocations, because clients may leave some nodes idle.
func (d *deployment) profileNodes(ctx context.Context, prefix string, duration time.Duration) error {
	var all errgroup.Group
	for i, addr := range d.http {
		for kind, extension := range map[string]string{"profile": "prof", "allocs": "allocs"} {
			all.Go(func() error {
				profile, err := httpGet(ctx, fmt.Sprintf("http://%s/debug/pprof/%s?seconds=%d", addr, kind, max(1, int(duration.Seconds()))))
				if err != nil {
					return err
				}
				return os.WriteFile(fmt.Sprintf("%s-n%d.%s", prefix, i+1, extension), []byte(profile), 0o644)
			})
		}
	}
	return all.Wait()
}

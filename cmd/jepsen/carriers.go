//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/vnet"
	"github.com/manykv/manykv/kv"
)

const carriersHelp = `Measure a cluster of three nodes with carrier = tcp and with carrier = quic on different
networks, with the load of 'manykv bench'.

A network is described by the delay of packets in each direction and the share of lost
packets: 50ms/1%. A round trip takes twice the delay, and up to 2 ms more. All links have
the same properties, including those of clients. Packets have 1,500 bytes, without
offloading.

Each measurement uses a new cluster, so that connections have learned nothing from other
networks. The carriers take turns, and the figures are medians of all rounds. Nodes,
clients and the network share this machine's processors, which limit the throughput on
good networks.`

// carriers are measured in this order, which is reversed in every second round.
var carriers = []string{"tcp", "quic"}

type comparison struct {
	benchload.Load
	networks   []string
	ops        []string
	rounds     int
	congestion string
	binary     string

	program  testbed.Program
	dir      string
	progress io.Writer
	results  map[measurement][]benchload.Result // one for each round
}

// measurement identifies what is measured.
type measurement struct{ network, op, carrier string }

func carriersCommand() *cobra.Command {
	c := comparison{progress: os.Stderr, results: make(map[measurement][]benchload.Result)}
	cmd := &cobra.Command{
		Use:   "carriers",
		Short: "Measure TCP and QUIC on good, slow and lossy networks",
		Long:  carriersHelp,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return c.run(cmd.Context()) },
	}
	f := cmd.Flags()
	f.StringSliceVar(&c.networks, "networks", []string{"0ms", "1ms", "50ms", "50ms/1%"}, "delay in each direction, and share of lost packets")
	f.StringSliceVar(&c.ops, "ops", []string{"set-many", "get-many", "set", "get"}, "operations to measure")
	f.IntVar(&c.rounds, "rounds", 3, "number of rounds")
	f.DurationVar(&c.Duration, "duration", 3*time.Second, "how long to measure each operation in a round")
	f.IntVar(&c.Batch, "batch", 100, "keys per call of set-many and get-many")
	f.IntVar(&c.ValueSize, "value-size", 256, "size of a value in bytes")
	f.IntVar(&c.Keys, "keys", 20_000, "number of keys in the key space")
	f.IntVar(&c.Callers, "callers", 16, "number of calls in flight")
	f.StringVar(&c.congestion, "congestion", "", "TCP congestion control `algorithm`, from tcp_allowed_congestion_control (default: this machine's)")
	f.StringVar(&c.binary, "binary", "", "path of the `program` manykv (default: build it)")
	return cmd
}

// parseNetwork reads "50ms/1%".
func parseNetwork(text string) (l vnet.Link, err error) {
	delay, loss, lossy := strings.Cut(text, "/")
	if l.Latency, err = time.ParseDuration(delay); err == nil && lossy {
		l.Loss, err = strconv.ParseFloat(strings.TrimSuffix(loss, "%"), 64)
		l.Loss /= 100
	}
	if err != nil || l.Latency < 0 || !(0 <= l.Loss && l.Loss < 1) || lossy && !strings.HasSuffix(loss, "%") {
		return l, fmt.Errorf("network %q, want a delay and perhaps a loss, as in 50ms/1%%", text)
	}
	return l, nil
}

func (c *comparison) check() error {
	for _, network := range c.networks {
		if _, err := parseNetwork(network); err != nil {
			return err
		}
	}
	if c.rounds < 1 {
		return fmt.Errorf("--rounds %d, want at least 1", c.rounds)
	}
	return errors.Join(c.Check(kv.Limits{}.WithDefaults()), benchload.CheckOps(c.ops))
}

func (c *comparison) run(ctx context.Context) (err error) {
	if err := c.check(); err != nil {
		return err
	}
	if c.congestion == "" {
		text, err := os.ReadFile(vnet.CongestionFile)
		if err != nil {
			return err
		}
		c.congestion = strings.TrimSpace(string(text))
	}
	if c.dir, err = os.MkdirTemp("", "jepsen-carriers-"); err != nil {
		return err
	}
	c.program = testbed.Program{Path: c.binary}
	if c.binary == "" {
		fmt.Fprintln(c.progress, "building manykv")
		if c.program, err = testbed.Build(ctx, c.dir, "", false); err != nil {
			return err
		}
	}
	for _, network := range c.networks {
		for round := range c.rounds {
			turns := slices.Clone(carriers)
			if round%2 == 1 {
				slices.Reverse(turns)
			}
			for _, carrier := range turns {
				if err := c.measure(ctx, network, carrier); err != nil {
					return fmt.Errorf("%s on %s: %w; logs and data are in %s", carrier, network, err, c.dir)
				}
			}
		}
	}
	fmt.Print(c.table())
	return os.RemoveAll(c.dir)
}

// measure runs all operations once on a new cluster.
func (c *comparison) measure(ctx context.Context, network, carrier string) (err error) {
	links, err := parseNetwork(network)
	if err != nil {
		return err
	}
	dir := filepath.Join(c.dir, "cluster")
	began := time.Now()
	cluster, err := testbed.Form(ctx, testbed.Setup{
		Program: c.program, Dir: dir, Nodes: 3, Seed: 1, Network: true, Links: links, Congestion: c.congestion, Carrier: carrier,
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(c.progress, "%s, %s: founded after %.1f s\n", network, carrier, time.Since(began).Seconds())
	defer func() {
		if err = errors.Join(err, cluster.Close()); err == nil {
			err = os.RemoveAll(dir)
		}
	}()
	one, err := cluster.Dial(ctx, testbed.AnyNode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.Close()) }()
	const bucket = "carriers"
	if err := one.CreateBucket(ctx, bucket); err != nil {
		return err
	}
	if c.Store, err = one.Bucket(ctx, bucket); err != nil {
		return err
	}
	if err := c.Fill(ctx, new(benchload.Seen)); err != nil {
		return err
	}
	for _, op := range c.ops {
		if err := c.measureOp(ctx, measurement{network, op, carrier}, cluster, one); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) measureOp(ctx context.Context, what measurement, cluster *testbed.Cluster, one *client.Client) error {
	terms, err := termsOf(ctx, one)
	if err != nil {
		return err
	}
	before := cluster.Net.Total()
	r := c.Measure(ctx, what.op, new(benchload.Seen))
	after := cluster.Net.Total()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	later, err := termsOf(ctx, one)
	if err != nil {
		return err
	}
	c.results[what] = append(c.results[what], r)
	fmt.Fprintf(c.progress, "  %-8s %8.0f keys/s, p50 %6.1f ms, p99 %6.1f ms, %6.0f packets/s", what.op, r.KeysPerSec, r.P50, r.P99,
		float64(after.Delivered-before.Delivered)/r.Seconds)
	for _, odd := range []struct {
		what  string
		times uint64
	}{
		{"elections", later - terms},
		{"packets dropped from full queues", after.Overflowed - before.Overflowed},
		{"failed calls: " + r.FirstError, uint64(r.Errors)},
	} {
		if odd.times > 0 {
			fmt.Fprintf(c.progress, "; %d %s", odd.times, odd.what)
		}
	}
	fmt.Fprintln(c.progress)
	return nil
}

// termsOf returns the sum of all shards' terms, which grows with each election.
func termsOf(ctx context.Context, one *client.Client) (sum uint64, err error) {
	newest := make(map[uint32]uint64)
	err = testbed.EachStatus(ctx, one, func(n client.Status) error {
		for _, s := range n.Status.Shards {
			newest[uint32(s.Shard)] = max(newest[uint32(s.Shard)], s.Term)
		}
		return nil
	})
	for _, term := range newest {
		sum += term
	}
	return sum, err
}

// table formats the medians in Markdown.
func (c *comparison) table() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| delay each way / loss | call | TCP (%s), keys/s | QUIC, keys/s | QUIC to TCP | TCP, p99 | QUIC, p99 |\n", c.congestion)
	b.WriteString("|---|---|--:|--:|--:|--:|--:|\n")
	rate, p99 := func(r benchload.Result) float64 { return r.KeysPerSec }, func(r benchload.Result) float64 { return r.P99 }
	for _, network := range c.networks {
		for _, op := range c.ops {
			tcp, quic := c.results[measurement{network, op, "tcp"}], c.results[measurement{network, op, "quic"}]
			fmt.Fprintf(&b, "| %s | %s | %.0f | %.0f | %+.0f %% | %.1f ms | %.1f ms |\n", network, op, median(tcp, rate), median(quic, rate),
				100*(median(quic, rate)/median(tcp, rate)-1), median(tcp, p99), median(quic, p99))
		}
	}
	return b.String()
}

// median returns the median of a figure; for an even number of results, the mean of the middle two.
func median(results []benchload.Result, figure func(benchload.Result) float64) float64 {
	var figures []float64
	for _, r := range results {
		figures = append(figures, figure(r))
	}
	slices.Sort(figures)
	n := len(figures)
	return (figures[(n-1)/2] + figures[n/2]) / 2
}

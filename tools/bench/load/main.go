// Command load is one client process of `make bench-growth` or `make bench-mixes`. It is separate from bench so that
// it can be built against a release, and measure that release's Go client. It must therefore compile with both.
//
// It warms up, prints an empty line and waits for a line on standard input. Then it measures, prints a
// benchload.Result as JSON, and keeps its connections until standard input ends. So the caller can keep
// the cost of opening and closing connections out of its measurement. A wrong answer ends it with an error.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/tools/bench/adapter"
)

const (
	callTimeout = 30 * time.Second
	// The warm-up lasts for warmUpTime, in which a client asks each node of a copyset and so connects to it. It also
	// lasts until each caller has made about warmUpCalls calls: on a busy
	// machine, the first call alone may take longer than that time.
	warmUpTime, warmUpCalls = time.Second, 10
)

type options struct {
	benchload.Load
	protocol, addrs, config, bucket, read, zone, op, profile string

	mix            string
	mixWarmUp      time.Duration
	mixMaxDuration time.Duration
	wait           bool
}

func main() {
	var o options
	flag.StringVar(&o.protocol, "protocol", "go", "go, redis, redis-cluster or http")
	flag.StringVar(&o.addrs, "addrs", "", "the servers over which calls are spread, separated by commas; not for the Go client")
	flag.StringVar(&o.config, "config", "", "client.toml of the Go client")
	flag.StringVar(&o.bucket, "bucket", "", "bucket of the Go client and the HTTP client")
	flag.StringVar(&o.read, "read", "linearizable", "consistency level of the Go client")
	flag.StringVar(&o.zone, "zone", "", "zone of the Go client")
	flag.StringVar(&o.op, "op", "get-many", "the operation to measure, or fill to write every key and exit")
	flag.StringVar(&o.profile, "profile", "", "`file` for a CPU profile of the measurement")
	flag.IntVar(&o.Keys, "keys", 0, "number of keys in the key space")
	flag.IntVar(&o.KeySize, "key-size", 0, "size of a key in bytes")
	flag.IntVar(&o.ValueSize, "value-size", 0, "size of a value in bytes")
	flag.IntVar(&o.Batch, "batch", 0, "keys per batch")
	flag.IntVar(&o.Callers, "callers", 0, "number of calls in flight")
	flag.DurationVar(&o.Duration, "duration", time.Second, "how long to measure")
	flag.StringVar(&o.mix, "mix", "", "a mix.Shape as JSON, to load and measure instead of --op")
	flag.DurationVar(&o.mixWarmUp, "mix-warm-up", warmUpTime, "how long to run --mix before measuring it")
	flag.DurationVar(&o.mixMaxDuration, "mix-max-duration", 0, "how long to measure --mix at most, if its rate is not steady after --duration")
	flag.BoolVar(&o.wait, "wait", false, "send WAIT 1 after the Redis writes of --mix")
	flag.Parse()
	if err := o.run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func (o *options) run(ctx context.Context) error {
	if o.mix != "" {
		return o.runMix(ctx)
	}
	if err := o.Check(kv.Limits{}.WithDefaults()); err != nil {
		return err
	}
	store, err := o.open(ctx)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	o.Store, o.Timeout = checked{store, fail}, callTimeout
	if o.op == "fill" {
		return o.Fill(ctx, new(benchload.Seen))
	}
	warmUp := o.warmUp(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return measureOnRequest(warmUp, func() (benchload.Result, error) { return o.measure(ctx) })
}

// measureOnRequest follows the protocol in the package comment. The result includes the failures of the warm-up.
func measureOnRequest(warmUp benchload.Result, measure func() (benchload.Result, error)) error {
	fmt.Println()
	in := bufio.NewReader(os.Stdin)
	if _, err := in.ReadString('\n'); err != nil {
		return err
	}
	r, err := measure()
	if err != nil {
		return err
	}
	if warmUp.Errors > 0 {
		r.Errors, r.FirstError = r.Errors+warmUp.Errors, warmUp.FirstError
	}
	if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, in)
	return err
}

func (o *options) warmUp(ctx context.Context) benchload.Result {
	duration := o.Duration
	o.Duration, o.MinKeys = warmUpTime, int64(warmUpCalls*o.Callers)
	if strings.HasSuffix(o.op, "-many") {
		o.MinKeys *= int64(o.Batch)
	}
	r := o.Measure(ctx, o.op, new(benchload.Seen))
	o.Duration, o.MinKeys = duration, 0
	return r
}

func (o *options) measure(ctx context.Context) (_ benchload.Result, err error) {
	if o.profile != "" {
		var file *os.File
		if file, err = os.Create(o.profile); err != nil {
			return benchload.Result{}, err
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		if err := pprof.StartCPUProfile(file); err != nil {
			return benchload.Result{}, err
		}
		defer pprof.StopCPUProfile()
	}
	r := o.Measure(ctx, o.op, new(benchload.Seen))
	return r, context.Cause(ctx)
}

// open returns the store. Its connections end with the process.
func (o *options) open(ctx context.Context) (benchload.Store, error) {
	addrs := strings.Split(o.addrs, ",")
	var all spread
	switch o.protocol {
	case "go":
		return o.openBucket(ctx)
	case "redis-cluster":
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, PoolSize: o.Callers, ReadTimeout: callTimeout})
		return adapter.RedisCluster{Client: c}, nil
	case "redis":
		for _, addr := range addrs {
			c := redis.NewClient(&redis.Options{Addr: addr, PoolSize: o.Callers, MaxRetries: -1, ReadTimeout: callTimeout})
			all = append(all, adapter.Redis{Client: c})
		}
	case "http":
		c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: o.Callers, DisableCompression: true}}
		for _, addr := range addrs {
			all = append(all, adapter.HTTP{Client: c, URL: "http://" + addr + "/v1/buckets/" + o.bucket})
		}
	default:
		return nil, fmt.Errorf("--protocol %q, want go, redis, redis-cluster or http", o.protocol)
	}
	return all, nil
}

func (o *options) openBucket(ctx context.Context) (*client.Bucket, error) {
	cfg, err := client.LoadConfig(o.config)
	if err != nil {
		return nil, err
	}
	if err := cfg.Read.UnmarshalText([]byte(o.read)); err != nil {
		return nil, err
	}
	cfg.Zone, cfg.Timeout = o.zone, callTimeout
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return c.Bucket(ctx, o.bucket)
}

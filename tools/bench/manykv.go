package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/kv"
)

// defaultMemory is the value of --memory that leaves the setting to the nodes.
const defaultMemory = "default"

// manykvPath returns the path of manykv's directory, or of a file in it.
func (p *processes) manykvPath(file string) string { return filepath.Join(p.dir, "manykv", file) }

// clientConfig returns the path of the configuration for manykv's clients.
func (p *processes) clientConfig() string { return p.manykvPath("client.toml") }

// up starts `manykv up`, with more flags if any are given, and waits until it reports that the cluster is ready. The
// nodes serve before that, but `manykv up` fails if it is stopped then.
func (p *processes) up(ctx context.Context, o *options, flags ...string) error {
	if err := p.run(o.manykv, append([]string{"up", "--dir", p.manykvPath(""), "--shards", fmt.Sprint(o.shards)}, flags...)...); err != nil {
		return err
	}
	return p.await(ctx, func(context.Context) error {
		log, err := os.ReadFile(p.logs[len(p.logs)-1])
		if err == nil && !bytes.Contains(log, []byte("The cluster is ready")) {
			err = errors.New("manykv up has not reported that the cluster is ready")
		}
		return err
	})
}

// cluster is three manykv nodes with default settings, for the modes that measure manykv alone.
type cluster struct {
	*processes
	*running
}

// serve starts a cluster, calls use and stops the cluster.
func serve(ctx context.Context, o *options, about *report, use func(cluster) error) (err error) {
	p, err := newProcesses("manykv")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.remove()) }()
	if err := p.up(ctx, o); err != nil {
		return p.withLogs(err)
	}
	s, err := connectManykv(ctx, p, o)
	if err != nil {
		return p.withLogs(err)
	}
	defer func() { err = errors.Join(err, s.close()) }()
	about.addVersion(s.version)
	return use(cluster{p, s})
}

// cpuDuring returns the CPU time that the nodes use while work runs.
func (c cluster) cpuDuring(work func() error) (time.Duration, error) {
	parent := c.all[0].Pid()
	before, err := childrenCPU(parent)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := childrenCPU(parent)
	return after - before, err
}

// startServers starts each node with `manykv server`, so that it can have settings, and be restarted or killed.
func startServers(ctx context.Context, p *processes, o *options, count int, smallCaches bool) (*running, error) {
	if _, err := os.Stat(p.manykvPath("")); err != nil {
		if err := createCluster(ctx, p, o, count); err != nil {
			return nil, err
		}
	}
	first, err := freeport.Row(count)
	if err != nil {
		return nil, err
	}
	var urls []string
	for i := range count {
		addr := fmt.Sprintf("127.0.0.1:%d", first+i)
		args := []string{"server", "--config", p.manykvPath(fmt.Sprintf("n%d.toml", i+1)), "--http", addr, "--pprof"}
		if o.memory != defaultMemory {
			args = append(args, "--memory", o.memory)
		}
		if smallCaches {
			// Without writes, the block cache also gets the 64 MiB of the memtables.
			args = append(args, "--cache-bytes", "48MiB", "--value-cache-bytes", "16MiB")
		}
		if err := p.run(o.manykv, args...); err != nil {
			return nil, err
		}
		urls = append(urls, "http://"+addr)
	}
	for _, url := range urls {
		if err := p.await(ctx, func(ctx context.Context) error {
			_, err := httpGet(ctx, url+"/readyz")
			return err
		}); err != nil {
			return nil, err
		}
	}
	progress("manykv  has processes %v, with metrics and profiles at %v", p.pids(), urls)
	r, err := connectManykv(ctx, p, o)
	if err != nil {
		return nil, err
	}
	r.urls = urls
	return r, nil
}

// createCluster runs `manykv up` until it has founded a cluster.
func createCluster(ctx context.Context, p *processes, o *options, count int) error {
	first, err := freeport.Row(count)
	if err != nil {
		return err
	}
	err = p.up(ctx, o, "--nodes", fmt.Sprint(count), "--port", fmt.Sprint(first))
	return errors.Join(err, p.stop())
}

// bucketName is the bucket of all measurements through the Go client.
const bucketName = "bench"

// openClient opens a manykv client. A timeout of 0 keeps that of the configuration.
func (p *processes) openClient(ctx context.Context, timeout time.Duration) (*client.Client, error) {
	cfg, err := client.LoadConfig(p.clientConfig())
	if err != nil {
		return nil, err
	}
	cfg.Timeout = cmp.Or(timeout, cfg.Timeout)
	return client.Open(ctx, cfg)
}

// connectManykv opens the benchmark's bucket, and creates it if necessary.
func connectManykv(ctx context.Context, p *processes, o *options) (*running, error) {
	var c *client.Client
	var b *client.Bucket
	err := await(ctx, func(ctx context.Context) (err error) {
		if c == nil {
			if c, err = p.openClient(ctx, callTimeout); err != nil {
				return err
			}
		}
		if err := c.CreateBucket(ctx, bucketName); err != nil && !errors.Is(err, kv.ErrExists) {
			return err
		}
		b, err = c.Bucket(ctx, bucketName)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &running{store: b, version: manykvVersion(ctx, o.manykv), close: c.Close}, nil
}

// commitOfBuild matches the commit in the output of `manykv version`.
var commitOfBuild = regexp.MustCompile(`\+\S+| \(commit [^)]*\)`)

// manykvVersion describes a program for a caption. It omits the commit, because readers know releases by their numbers.
func manykvVersion(ctx context.Context, program string) string {
	return "manykv " + strings.TrimPrefix(commitOfBuild.ReplaceAllString(output(ctx, program, "version"), ""), "manykv ")
}

// memoryNote describes the memory setting of manykv's nodes.
func (o *options) memoryNote() string {
	if o.memory == defaultMemory {
		return "manykv has its default settings."
	}
	return fmt.Sprintf("Each manykv node has `memory = %q`.", o.memory)
}

// metric returns the sum of a node's series of one metric; 0 if it has none.
func metric(ctx context.Context, url, name string) (sum float64, err error) {
	text, err := httpGet(ctx, url+"/metrics")
	if err != nil {
		return 0, err
	}
	return metricIn(text, name)
}

// metricIn is metric for the text of a node's metrics.
func metricIn(text, name string) (sum float64, err error) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{") {
			value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			if err != nil {
				return 0, fmt.Errorf("metric %s: %w", name, err)
			}
			sum += value
		}
	}
	return sum, nil
}

func httpGet(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return string(body), errors.Join(err, response.Body.Close())
}

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/kv"
)

// defaultMemory is the value of --memory that leaves the setting to the nodes.
const defaultMemory = "default"

// startManykv starts `manykv up` with its defaults.
func startManykv(ctx context.Context, p *processes, o *options) (*running, error) {
	dir := filepath.Join(p.dir, "manykv")
	if err := p.run(o.manykv, "up", "--dir", dir, "--shards", fmt.Sprint(o.shards)); err != nil {
		return nil, err
	}
	return connectManykv(ctx, o, dir)
}

// startServers starts each node with `manykv server`, so that it can have settings, and be restarted or killed.
func startServers(ctx context.Context, p *processes, o *options, count int, smallCaches bool) (*running, error) {
	dir := filepath.Join(p.dir, "manykv")
	if _, err := os.Stat(dir); err != nil {
		if err := createCluster(ctx, p, o, dir, count); err != nil {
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
		args := []string{"server", "--config", filepath.Join(dir, fmt.Sprintf("n%d.toml", i+1)), "--http", addr, "--pprof"}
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
	r, err := connectManykv(ctx, o, dir)
	if err != nil {
		return nil, err
	}
	r.urls = urls
	return r, nil
}

// createCluster runs `manykv up` until it has founded a cluster in dir.
func createCluster(ctx context.Context, p *processes, o *options, dir string, count int) error {
	first, err := freeport.Row(count)
	if err != nil {
		return err
	}
	if err := p.run(o.manykv, "up", "--dir", dir, "--nodes", fmt.Sprint(count), "--port", fmt.Sprint(first), "--shards", fmt.Sprint(o.shards)); err != nil {
		return err
	}
	err = p.await(ctx, func(context.Context) error {
		log, err := os.ReadFile(p.logs[len(p.logs)-1])
		if err == nil && !bytes.Contains(log, []byte("The cluster is ready")) {
			err = errors.New("manykv up has not reported that the cluster is ready")
		}
		return err
	})
	return errors.Join(err, p.stop())
}

// connectManykv opens the benchmark's bucket in the cluster in dir, and creates it if necessary.
func connectManykv(ctx context.Context, o *options, dir string) (*running, error) {
	var c *client.Client
	var b *client.Bucket
	err := await(ctx, func(ctx context.Context) error {
		cfg, err := client.LoadConfig(filepath.Join(dir, "client.toml"))
		if err != nil {
			return err
		}
		cfg.Timeout = callTimeout
		if c == nil {
			if c, err = client.Open(ctx, cfg); err != nil {
				return err
			}
		}
		if err := c.CreateBucket(ctx, "bench"); err != nil && !errors.Is(err, kv.ErrExists) {
			return err
		}
		b, err = c.Bucket(ctx, "bench")
		return err
	})
	if err != nil {
		return nil, err
	}
	return &running{store: b, version: "manykv " + strings.TrimPrefix(output(ctx, o.manykv, "version"), "manykv "), close: c.Close}, nil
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

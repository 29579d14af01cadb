package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/client/status"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/gateway/console"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// withConsole returns a handler that serves the console and the HTTP API.
func (c *Config) withConsole(node *cluster.Node, api *httpapi.Handler) (pages *console.Handler, stop func() error) {
	o := c.newObserver(node)
	return console.New(console.Config{
		API: api, Look: o.look, Buckets: node.Coordinator().ListBuckets, Users: o.users,
		Sizes: node.Coordinator().BucketSizes, Top: node.Top, Actions: node.RecentActions,
		History: func(of string) console.History { return history(node, of) }, TLSSetting: c.chartValue("api_tls"),
		Node: node.Name(), HowToStart: o.howToStart(sharding.NodeID(node.Name())),
	}), o.Close
}

// consoleURL returns where the node's console listens, or "" if other consoles should not link to it. Browsers reach
// pods only through their Service.
func (c *Config) consoleURL() string {
	switch {
	case c.API == "" || strings.HasSuffix(c.API, ":0") || c.StatefulSet != "":
		return ""
	case c.APITLS:
		return "https://" + c.API
	}
	return "http://" + c.API
}

// howToStart returns a sentence that says how to start a node, judging by how this one, self, was started.
func (c *Config) howToStart(self string, node sharding.NodeID) string {
	if c.StatefulSet != "" {
		return fmt.Sprintf("Kubernetes starts it again: 'kubectl describe pod %s' shows what it waits for.", node)
	}
	if filepath.Base(c.file) != self+".toml" {
		return status.StartAdvice
	}

	// 'manykv up' and 'manykv recover' keep the files of all nodes in one directory.
	file, err := filepath.Abs(filepath.Join(filepath.Dir(c.file), string(node)+".toml"))
	if _, missing := os.Stat(file); err != nil || missing != nil {
		return status.StartAdvice
	}
	if strings.ContainsAny(file, " &;()<>|*?[#") {
		file = `"` + file + `"`
	}
	return fmt.Sprintf("Start it again with 'manykv server --config %s'.", file)
}

// observer sees the cluster as `manykv status` does on the node's host: through a client with the node's own
// certificate. It connects when it is first used.
type observer struct {
	cfg        client.Config
	howToStart func(sharding.NodeID) string
	lock       chan struct{} // a lock with one place, for the fields below

	client *client.Client
	closed bool
	view   console.Cluster
	at     time.Time
}

func (c *Config) newObserver(node *cluster.Node) *observer {
	return &observer{
		cfg: c.client(node.Addr()), lock: make(chan struct{}, 1),
		howToStart: func(of sharding.NodeID) string { return c.howToStart(node.Name(), of) },
	}
}

const (
	// viewLifetime is how long a view is reused, so that many browsers cost hardly more than one.
	viewLifetime = 250 * time.Millisecond
	// answerTime is how long a node may take to report its status. Slower ones are shown as unreachable.
	answerTime = time.Second
)

// timeoutClient is a client that does not wait long for nodes that hang.
type timeoutClient struct{ *client.Client }

func (h timeoutClient) Status(ctx context.Context) ([]client.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return h.Client.Status(ctx)
}

func (o *observer) look(ctx context.Context) (console.Cluster, error) {
	select {
	case o.lock <- struct{}{}:
		defer func() { <-o.lock }()
	case <-ctx.Done():
		return console.Cluster{}, context.Cause(ctx)
	}
	if time.Since(o.at) < viewLifetime {
		return o.view, nil
	}
	c, err := o.connect(ctx)
	if err != nil {
		return console.Cluster{}, err
	}
	v, err := status.Take(ctx, timeoutClient{c})
	if err != nil {
		return console.Cluster{}, err
	}

	v.HowToStart = o.howToStart
	view := v.Console()
	keepURLs(view.Nodes, o.view.Nodes)
	o.view, o.at = view, time.Now()
	return o.view, nil
}

// keepURLs gives nodes that are down their earlier URLs. They may be back by the time that a page needs its links.
func keepURLs(nodes, earlier []console.Node) {
	for i, n := range nodes {
		if !n.Bad || n.URL != "" {
			continue
		}
		if j := slices.IndexFunc(earlier, func(e console.Node) bool { return e.Name == n.Name }); j >= 0 {
			nodes[i].URL = earlier[j].URL
		}
	}
}

// connect returns the client. The caller must hold lock.
func (o *observer) connect(ctx context.Context) (c *client.Client, err error) {
	if o.closed {
		return nil, errors.New("the node is stopping")
	}
	if o.client == nil {
		o.client, err = client.Open(ctx, o.cfg)
	}
	return o.client, err
}

// connected is connect for a caller that does not hold lock.
func (o *observer) connected(ctx context.Context) (*client.Client, error) {
	select {
	case o.lock <- struct{}{}:
		defer func() { <-o.lock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	return o.connect(ctx)
}

// users returns all users. It does not hold lock during the call.
func (o *observer) users(ctx context.Context) ([]kv.User, error) {
	c, err := o.connected(ctx)
	if err != nil {
		return nil, err
	}
	return c.Users(ctx)
}

// Close waits for a request in progress, then disconnects.
func (o *observer) Close() error {
	o.lock <- struct{}{}
	defer func() { <-o.lock }()
	o.closed = true
	if o.client == nil {
		return nil
	}
	return o.client.Close()
}

// history returns what the console plots for the named node, or for all nodes if the name is empty.
func history(node *cluster.Node, of string) console.History {
	var h cluster.History
	if of == "" {
		h = node.History()
	} else {
		h = node.NodeHistory(sharding.NodeID(of))
	}
	p := console.History{Step: h.Step.Seconds(), Ended: h.Ended.Unix()}
	add := func(to *console.Served, s *cluster.Served) {
		to.Requests, to.Keys = append(to.Requests, s.Requests), append(to.Keys, s.Keys)
		to.P50, to.P99 = append(to.P50, milliseconds(s.P50)), append(to.P99, milliseconds(s.P99))
	}
	for i := range h.Steps {
		l := &h.Steps[i]
		p.Nodes = append(p.Nodes, l.Nodes)
		p.Failed = append(p.Failed, l.Failed)
		p.Disk = append(p.Disk, l.Disk)
		add(&p.Reads, &l.Reads)
		add(&p.Writes, &l.Writes)
	}
	return p
}

func milliseconds(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond)) / float64(time.Millisecond)
}

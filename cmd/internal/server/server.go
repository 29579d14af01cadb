package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/internal/host/kube"
)

// StopTimeout bounds the transfer of leaderships when a node stops: several
// elections. The remaining shards elect new leaders.
const StopTimeout = 10 * time.Second

// drainTimeout bounds the wait for the requests of Redis and HTTP clients when a node stops. It is long enough for an
// election, and with StopTimeout stays below the 30 s after which systemd and Kubernetes kill a process.
const drainTimeout = 7 * time.Second

// Server is a node with its gateways, metrics and health endpoints.
type Server struct {
	Config  *Config // from Load
	Version string  // the program's version
	Logger  *slog.Logger
	Kube    func() (*kube.Client, error) // connects to the API of Kubernetes, if the node is a pod
	Host    Host                         // from ReadHost
	// SetGoLimit is debug.SetMemoryLimit, or nil if the node shares its process.
	SetGoLimit func(bytes int64) int64
	// faults is nil, unless `manykv up` has started the node: see ReceiveFaults.
	faults *fault.Injector

	memory memoryChoice                 // set by Run before it opens the node
	node   atomic.Pointer[cluster.Node] // nil until it is open
	// stopRequested is set when the context of Run ends. A pod serves for a while after that.
	stopRequested atomic.Bool

	refusedTransactions prometheus.Counter // counts the Redis gateway's refusals; set by Run before it serves clients
}

// RenewCertificates makes the node reload its certificate files now.
func (s *Server) RenewCertificates() error {
	if node := s.node.Load(); node != nil {
		return node.RenewCertificates()
	}
	return nil // the node reads them when it opens
}

// Run runs the node until ctx ends or the node stops because of an error.
func (s *Server) Run(ctx context.Context) (err error) {
	c := s.Config
	title := "node"
	if c.Name != "" { // otherwise the name is in its certificate
		title += " " + c.Name
	}
	failed := func(err error) error { return fmt.Errorf("start %s: %w", title, err) }
	if err := c.checkFiles(); err != nil {
		return failed(err)
	}
	monitor, err := s.listenHTTP(ctx)
	if err != nil {
		return failed(err)
	}
	defer func() { err = errors.Join(err, monitor.Close()) }()
	ports, err := c.listenGateways(ctx)
	if err != nil {
		return failed(err)
	}
	tracer, stopTraces, err := s.startTraces(ctx)
	if err != nil {
		return failed(err)
	}
	pod, err := s.newPod(ctx)
	if err != nil {
		return failed(err)
	}
	nodeConfig := s.limitMemory(c.node())
	nodeConfig.Logger = s.Logger
	nodeConfig.Version = s.Version
	nodeConfig.Console = c.consoleURL()
	nodeConfig.Tracer = tracer
	nodeConfig.Faults = s.faults
	nodeConfig.Discover = pod.peers(cmp.Or(c.Advertise, c.Listen))
	if pod != nil {
		nodeConfig.Deployed = pod.names
	}
	nodeConfig.SharesDisk = s.Host.nodes > 0
	node, err := c.open(ctx, nodeConfig)
	if err != nil {
		return failed(err)
	}
	if c.PIDFile != "" {
		defer func() { err = errors.Join(err, RemovePID(c.PIDFile, os.Getpid())) }()
	}
	s.node.Store(node)
	s.Logger.Info("node started", "node", node.Name(), "addr", node.Addr(), "data", c.DataDir, "version", s.Version)
	s.refusedTransactions = newGatewayCounter("manykv_redis_refused_transactions_total")
	stopObserving := pod.observe(c, node)
	defer func() { err = errors.Join(err, stopObserving()) }()
	monitor.show(node, pod.readiness(node), s.refusedTransactions)
	stopGateways, err := s.serveGateways(node, monitor, ports)
	if err != nil {
		return errors.Join(failed(err), node.Close(ctx))
	}
	s.serve(ctx, node, pod)
	// ctx is already cancelled, so each step needs its own time-out.
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), StopTimeout+drainTimeout)
	defer cancel()
	if err := errors.Join(retire(closing, node, stopGateways), node.Err(), node.Close(closing), stopTraces(closing)); err != nil {
		return fmt.Errorf("node %s: %w", node.Name(), err)
	}
	s.Logger.Info("node stopped", "node", node.Name())
	return nil
}

// serve returns when the node has failed, or when ctx has ended and the node may stop.
func (s *Server) serve(ctx context.Context, node *cluster.Node, pod *pod) {
	lasting := context.WithoutCancel(ctx)
	defer pod.sweeps(lasting, node)()
	select {
	case <-ctx.Done():
		s.Logger.Info("node stopping", "why", context.Cause(ctx))
		s.stopRequested.Store(true)
		pod.prepareStop(lasting, node)
	case <-node.Done():
	}
}

// retire transfers the node's leaderships while its gateways keep serving, and then drains them while the node does.
func retire(ctx context.Context, node *cluster.Node, stopGateways func(context.Context) error) error {
	retiring, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	node.Retire(retiring)
	draining, interrupt := context.WithTimeout(ctx, drainTimeout)
	defer interrupt()
	if node.Err() != nil { // it cannot finish any request
		interrupt()
	}
	return stopGateways(draining)
}

// open opens the node, then writes its pid_file: until the node has locked its data directory,
// another process may be running it.
func (c *Config) open(ctx context.Context, nodeConfig cluster.Config) (*cluster.Node, error) {
	node, err := cluster.Open(nodeConfig)
	if err != nil || c.PIDFile == "" {
		return node, err
	}
	if err := os.WriteFile(c.PIDFile, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o644); err != nil {
		return nil, errors.Join(fmt.Errorf("pid_file: %w", err), node.Close(ctx))
	}
	return node, nil
}

// RemovePID removes a pid file if it still names the given process.
func RemovePID(file string, pid int) error {
	text, err := os.ReadFile(file)
	if err == nil && strings.TrimSpace(string(text)) == strconv.Itoa(pid) {
		err = os.Remove(file)
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

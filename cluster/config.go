package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// DefaultPort is the UDP and TCP port that a node listens on by default.
const DefaultPort = transport.DefaultPort

// HostPort parses a node's address and returns it as "host:port". The port may be omitted after an
// IP address; an IPv6 address with a port needs brackets.
func HostPort(text string) (string, error) { return transport.HostPort(text) }

// Wildcard reports whether a "host:port" stands for all addresses of the local host, so that other
// hosts cannot connect to it.
func Wildcard(addr string) bool { return transport.Wildcard(addr) }

// Config configures a node. Fields that are zero have their documented defaults.
type Config struct {
	// Name is the node's name. It must match the name in the certificate, which is the default.
	Name string
	// DataDir holds everything the node stores. Required.
	DataDir string
	// Listen is the "host:port" to listen on, for UDP and TCP. Default: "0.0.0.0:7400". In all
	// addresses of a Config, the port may be omitted after an IP address and is 7400 then; an IPv6
	// address with a port needs brackets.
	Listen string
	// Advertise is the "host:port" at which other nodes and clients reach the node; DNS names are
	// allowed. Default: Listen, if it names a host.
	Advertise string
	// Carrier is the protocol for connections to other nodes: "tcp", "quic" or "auto" (default),
	// which uses TCP, and QUIC where TCP is blocked.
	Carrier string
	// CAFile, CertFile and KeyFile are PEM files; GossipKeyFile holds the cluster's gossip key in
	// hex. All are required; `manykv cert` creates them. The node uses changed PEM files for new
	// connections within a minute. If its certificate has expired, it waits for a new one.
	CAFile, CertFile, KeyFile, GossipKeyFile string
	// Join lists addresses of other nodes and may include the node's own. A name may resolve to
	// some or all nodes: the node tries each of its addresses.
	Join []string
	// Discover returns addresses of other nodes from a source besides Join, such as an
	// orchestrator's API. The node calls it as long as it knows no other node, since name servers
	// may return outdated answers for minutes. Optional.
	Discover func(ctx context.Context) ([]string, error) `json:"-"`
	// BootstrapExpect is the number of empty nodes that form a new cluster together. 0: this node
	// never forms one.
	BootstrapExpect int
	// FoundedFile is a path on another volume than DataDir. A member with BootstrapExpect creates
	// that file, and forms no cluster while it exists, for example after a start without its volume.
	// Optional.
	FoundedFile string
	// Deployed returns the names of all nodes that an orchestrator runs. No cluster forms until all
	// have answered, because any of them may have the data of an earlier one. Optional.
	Deployed func(ctx context.Context) ([]string, error) `json:"-"`
	// ExpectSetting is the name that messages use for BootstrapExpect, such as that of your own
	// setting. Default: "bootstrap-expect".
	ExpectSetting string
	// AutoJoin makes a node join its cluster when it starts, as if by `manykv node add`. It applies
	// to nodes that have an empty data directory and a new name, and to nodes that were removed. A
	// node that is removed while it runs stays out until it is restarted.
	AutoJoin bool
	// AutoReplace lets a node that lost its data directory return under its name with an empty one,
	// as if by `manykv node replace`. The old directory cannot be used afterwards.
	AutoReplace bool
	// AutoSplit is "on" (default) or "off". While it is on on all running nodes, shards are halved if
	// the nodes cannot share them evenly, or if they are large or saturated and there are fewer than
	// sharding.MaxShardsPerNode for each node.
	AutoSplit string
	// HealAfter is how long a node may be down before its replicas are rebuilt on other nodes. The
	// value on the meta group's leader applies. 0: 30 minutes; negative: never; minimum: 1 s.
	HealAfter time.Duration
	// KeepSlowNodes lets nodes keep their leaderships and clients even if they are much slower than
	// their peers. The value on the meta group's leader applies.
	KeepSlowNodes bool
	// Shards is the number of shards with which a new cluster begins. 0: sharding.FirstShards.
	Shards int
	lanes  int // lets tests create a cluster whose shards are already split; 0: as many lanes as Shards
	// Replicas is the number of replicas of each shard of a new cluster. 0:
	// sharding.ReplicasPerShard.
	Replicas int
	// ClusterVersion is the newest format version to which this node lets its cluster upgrade (see
	// codec.NewestVersion). While one node holds the version back, all nodes can return to an older
	// program. The setting does not lower the cluster's current version. 0: codec.NewestVersion.
	ClusterVersion int
	// Zone is the node's failure domain, such as a data centre or a rack: a name of up to 63
	// letters, digits, '-', '_' and '.'. Replicas of a shard are placed in different zones if there
	// are enough. Default: unknown.
	Zone string
	// RedisBuckets are the buckets that this node serves to Redis clients, besides those with the default names.
	// A new bucket with such a name gets one slot, through whichever node it is created; see kv.BucketOptions.
	RedisBuckets []string
	// LogStore is the storage engine of the Raft log: "wal" (default) or "boltdb".
	LogStore string
	// JournalBytes is the size of the log, of all shards together, at which the node takes
	// snapshots and truncates it. 0: 512 MiB, or 1/32 of a smaller disk than 16 GiB; minimum: 8 MiB.
	JournalBytes int64
	// DiskReserveBytes is the disk space that data may not use. Half of it stays free, and up to half is
	// a file that the node frees when it needs the space. 0: an eighth of the disk, at most 8 GiB;
	// minimum: 32 MiB.
	DiskReserveBytes int64
	// SharesDisk means that other nodes use the same disk. The default reserve file then has at most 256 MiB.
	SharesDisk bool
	// TransferRateBytes limits the bytes per second at which the node sends whole shards to other
	// nodes, all transfers together. 0: 64 MiB; minimum: 1 MiB.
	TransferRateBytes int64
	// Memory is the memory of the whole node. Each of the five sizes below that is 0 gets a share of
	// it (see MemoryPlan). The node does not set Go's memory limit. 0: the sizes have fixed defaults;
	// minimum: 256 MiB.
	Memory int64
	// CacheBytes is the size of the block cache for the tables on disk. 0: a share of Memory, or 64
	// MiB; minimum: 1 MiB.
	CacheBytes int64
	// ValueCacheBytes is the size of the cache of pairs, which is outside Go's heap. 0: a share of
	// Memory, or 32 MiB; minimum: 1 MiB.
	ValueCacheBytes int64
	// WriteBufferBytes is how much written data, of all shards together, is buffered before it is
	// flushed to tables on disk. 0: a share of Memory, or 48 MiB; minimum: 1 MiB.
	WriteBufferBytes int64
	// EventBytes is the memory for recent changes, of all shards together, from which watchers
	// resume. 0: a share of Memory, or 16 MiB; minimum: 1 MiB.
	EventBytes int64
	// RequestBytes limits the memory for requests being received or served, for writes in progress,
	// and for responses being built or sent, each separately. The node refuses requests over the limit as
	// busy. 0: a share of Memory, or 128 MiB; minimum: 1 MiB.
	RequestBytes int64
	// Limits are the limits of each request; see kv.Limits for the defaults.
	Limits kv.Limits
	// SlowCall is how long a call, or a request for its parts, may take before it is logged as slow.
	// 0: 1 s; negative: never.
	SlowCall time.Duration
	// Tracer starts spans for the requests that the node serves and coordinates. nil: no tracing.
	Tracer trace.Tracer
	// Logger receives the node's log messages. nil: no logging.
	Logger *slog.Logger
	// Version is the program's version, shown in the node's status.
	Version string
	// Console is the URL of the node's console, shown in its status, so that other consoles can link to it. An empty or
	// unspecified host stands for that of the node's address. Default: none.
	Console string
	// Faults is for package kvtest and `manykv up`. Leave it nil.
	Faults *fault.Injector `json:"-"`
}

// Defaults and minimums.
const (
	// DefaultJournalBytes holds some seconds of writes at full load. A starting node replays at
	// most this much, which takes a few seconds.
	DefaultJournalBytes = 512 << 20
	// MinJournalBytes is for tests: under load, a shard takes a snapshot every few seconds.
	MinJournalBytes = 8 << 20
	// MinDiskReserveBytes leaves room for the smallest journal and its flush.
	MinDiskReserveBytes = 4 * MinJournalBytes
	// DefaultTransferRateBytes uses half of a gigabit network.
	DefaultTransferRateBytes = transport.DefaultBulkRate
	// MinTransferRateBytes keeps concurrent transfers far from their timeouts.
	MinTransferRateBytes = transport.MinBulkRate
	// defaultRequestBytes has room for four of the largest batches at once, or thousands of
	// ordinary ones.
	defaultRequestBytes = 128 << 20
	// DefaultSlowCall is far longer than any call in a healthy cluster, and shorter than an
	// election.
	DefaultSlowCall = time.Second
	// defaultHealAfter is longer than it takes to reboot a machine or to move its volume.
	defaultHealAfter = 30 * time.Minute
	// These sizes of caches and buffers apply if Config.Memory is 0. They suit a node with 512 MiB.
	DefaultCacheBytes       = fsm.DefaultCacheBytes
	DefaultValueCacheBytes  = fsm.DefaultValueCacheBytes
	DefaultWriteBufferBytes = fsm.DefaultWriteBufferBytes
	DefaultEventBytes       = fsm.DefaultEventBytes
	// MinCacheBytes is the minimum size of each cache and buffer: a smaller one would hold only a
	// few blocks or values.
	MinCacheBytes = 1 << 20
	// MinRequestBytes still admits small requests.
	MinRequestBytes = 1 << 20
)

func (c Config) withDefaults() (Config, error) {
	c.Listen = cmp.Or(c.Listen, net.JoinHostPort("0.0.0.0", DefaultPort))
	c.Replicas = cmp.Or(c.Replicas, sharding.ReplicasPerShard)
	c.ExpectSetting = cmp.Or(c.ExpectSetting, "bootstrap-expect")
	c.LogStore = cmp.Or(c.LogStore, "wal")
	c.JournalBytes = cmp.Or(c.JournalBytes, DefaultJournalBytes)
	c.SlowCall = cmp.Or(c.SlowCall, DefaultSlowCall)
	c.HealAfter = cmp.Or(c.HealAfter, defaultHealAfter)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Limits = c.Limits.WithDefaults()
	err := errors.Join(c.Limits.Validate(), c.readAddrs(), c.validate())
	p := c.MemoryPlan()
	c.CacheBytes = p.CacheBytes
	c.ValueCacheBytes = p.ValueCacheBytes
	c.WriteBufferBytes = p.WriteBufferBytes
	c.EventBytes, c.RequestBytes = p.EventBytes, p.RequestBytes
	return c, err
}

// readAddrs normalizes the addresses to "host:port".
func (c *Config) readAddrs() (err error) {
	if c.Listen, err = HostPort(c.Listen); err != nil {
		return fmt.Errorf("listen address: %w", err)
	}
	if c.Advertise != "" {
		if c.Advertise, err = HostPort(c.Advertise); err != nil {
			return fmt.Errorf("advertise address: %w", err)
		}
	}
	switch {
	case c.Advertise == "" && Wildcard(c.Listen):
		return fmt.Errorf("listen address %s names no host that others could use: an advertise address (host:port) is needed", c.Listen)
	case c.Advertise != "" && Wildcard(c.Advertise):
		return fmt.Errorf("advertise address %s names no host that others could use", c.Advertise)
	}
	join := make([]string, len(c.Join))
	for i, addr := range c.Join {
		if join[i], err = HostPort(addr); err != nil {
			return fmt.Errorf("address to join: %w", err)
		}
	}
	c.Join = join
	return nil
}

// ConfigError reports an invalid field of a Config.
type ConfigError struct {
	Field string // the field's name
	Says  string // its value and what is allowed
}

func (e *ConfigError) Error() string { return e.Field + " " + e.Says }

// Check validates a configuration without opening anything. If a single field is invalid, the error
// is or wraps a *ConfigError.
func (c Config) Check() error {
	_, err := c.withDefaults()
	return err
}

func (c Config) validate() error {
	if c.DataDir == "" {
		return errors.New("no data directory given")
	}
	for _, n := range []struct {
		field         string
		got, maxValue int
	}{
		{"BootstrapExpect", c.BootstrapExpect, sharding.NodeLimit},
		{"Shards", c.Shards, sharding.MaxLanes},
		{"Replicas", c.Replicas, sharding.MaxReplicas},
		{"ClusterVersion", c.ClusterVersion, codec.NewestVersion},
	} {
		if n.got < 0 || n.got > n.maxValue {
			return &ConfigError{n.field, fmt.Sprintf("%d, want 0 to %d", n.got, n.maxValue)}
		}
	}
	for _, n := range []struct {
		field         string
		got, minValue int64
	}{
		{"JournalBytes", c.JournalBytes, MinJournalBytes},
		{"DiskReserveBytes", c.DiskReserveBytes, MinDiskReserveBytes},
		{"TransferRateBytes", c.TransferRateBytes, MinTransferRateBytes},
		{"CacheBytes", c.CacheBytes, MinCacheBytes},
		{"ValueCacheBytes", c.ValueCacheBytes, MinCacheBytes},
		{"WriteBufferBytes", c.WriteBufferBytes, MinCacheBytes},
		{"EventBytes", c.EventBytes, MinCacheBytes},
		{"RequestBytes", c.RequestBytes, MinRequestBytes},
	} {
		if n.got != 0 && n.got < n.minValue {
			return &ConfigError{n.field, fmt.Sprintf("%d, want 0 or at least %d", n.got, n.minValue)}
		}
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 {
		return &ConfigError{"BootstrapExpect", fmt.Sprintf("%d, but there is no address to join: the nodes must be able to find each other", c.BootstrapExpect)}
	}
	if err := sharding.CheckZone(c.Zone); err != nil {
		return err
	}
	if _, err := transport.ParseCarrier(c.Carrier); err != nil {
		return err
	}
	if c.AutoSplit != "" && c.AutoSplit != "on" && c.AutoSplit != coordinator.AutoSplitOff {
		return &ConfigError{"AutoSplit", fmt.Sprintf("%q, want on or off", c.AutoSplit)}
	}
	if c.HealAfter > 0 && c.HealAfter < time.Second {
		return &ConfigError{"HealAfter", fmt.Sprintf("%v, want at least 1s", c.HealAfter)}
	}
	if c.LogStore != "wal" && c.LogStore != "boltdb" {
		return &ConfigError{"LogStore", fmt.Sprintf("%q, want wal or boltdb", c.LogStore)}
	}
	return c.checkMemory()
}

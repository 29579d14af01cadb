package server

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/kv"
)

// Config is the configuration of a node, as in its TOML file. To add a setting, add a field here and a text to help.
type Config struct {
	Name              string   `toml:"name,omitempty"`
	DataDir           string   `toml:"data_dir,omitempty" required:"yes"`
	PIDFile           string   `toml:"pid_file,omitempty"`
	Listen            string   `toml:"listen,omitempty"`
	Advertise         string   `toml:"advertise,omitempty"`
	Carrier           string   `toml:"carrier,omitempty"`
	CAFile            string   `toml:"ca_file,omitempty" required:"yes"`
	CertFile          string   `toml:"cert_file,omitempty" required:"yes"`
	KeyFile           string   `toml:"key_file,omitempty" required:"yes"`
	GossipKeyFile     string   `toml:"gossip_key_file,omitempty" required:"yes"`
	Join              []string `toml:"join,omitempty"`
	BootstrapExpect   int      `toml:"bootstrap_expect,omitempty"`
	FoundedFile       string   `toml:"founded_file,omitempty"`
	AutoJoin          bool     `toml:"auto_join,omitempty"`
	AutoReplace       bool     `toml:"auto_replace,omitempty"`
	StatefulSet       string   `toml:"stateful_set,omitempty"`
	AutoSplit         string   `toml:"auto_split,omitempty"`
	HealAfter         string   `toml:"heal_after,omitempty"`
	AvoidSlowNodes    string   `toml:"avoid_slow_nodes,omitempty"`
	Shards            int      `toml:"shards,omitempty"`
	Replicas          int      `toml:"replicas,omitempty"`
	LogStore          string   `toml:"log_store,omitempty"`
	Zone              string   `toml:"zone,omitempty"`
	ClusterVersion    int      `toml:"cluster_version,omitempty"`
	LogLevel          string   `toml:"log_level,omitempty"`
	JournalBytes      int64    `toml:"journal_bytes,omitempty"`
	DiskReserveBytes  int64    `toml:"disk_reserve_bytes,omitempty"`
	TransferRateBytes int64    `toml:"transfer_rate_bytes,omitempty"`
	Memory            int64    `toml:"memory,omitempty"`
	CacheBytes        int64    `toml:"cache_bytes,omitempty"`
	ValueCacheBytes   int64    `toml:"value_cache_bytes,omitempty"`
	WriteBufferBytes  int64    `toml:"write_buffer_bytes,omitempty"`
	EventBytes        int64    `toml:"event_bytes,omitempty"`
	RequestBytes      int64    `toml:"request_bytes,omitempty"`
	HTTP              string   `toml:"http,omitempty"`
	PProf             bool     `toml:"pprof,omitempty"`
	API               string   `toml:"api,omitempty"`
	APITLS            bool     `toml:"api_tls,omitempty"`
	APIOpen           bool     `toml:"api_open,omitempty"`
	APIHosts          []string `toml:"api_hosts,omitempty"`
	Redis             string   `toml:"redis,omitempty"`
	RedisAdvertise    string   `toml:"redis_advertise,omitempty"`
	RedisMasterName   string   `toml:"redis_master_name,omitempty"`
	RedisTLS          bool     `toml:"redis_tls,omitempty"`
	RedisOpen         bool     `toml:"redis_open,omitempty"`
	RedisDatabases    []string `toml:"redis_databases,omitempty"`
	RedisMulti        string   `toml:"redis_multi,omitempty"`
	RedisOrder        string   `toml:"redis_order,omitempty"`
	RedisRead         string   `toml:"redis_read,omitempty"`
	SlowCall          string   `toml:"slow_call,omitempty"`
	OTLP              string   `toml:"otlp,omitempty"`
	MaxKeyBytes       int      `toml:"max_key_bytes,omitempty"`
	MaxValueBytes     int      `toml:"max_value_bytes,omitempty"`
	MaxBatchKeys      int      `toml:"max_batch_keys,omitempty"`
	MaxBatchBytes     int      `toml:"max_batch_bytes,omitempty"`

	parsed `toml:"-"` // set by check
}

// Setting describes a setting, such as data_dir in a file, --data-dir as a flag and
// MANYKV_DATA_DIR in the environment.
type Setting struct {
	Name     string
	Help     string
	Required bool
	field    int // index of the field in Config
}

// Settings returns all settings.
func Settings() (all []Setting) {
	fields := reflect.TypeFor[Config]()
	for i := range fields.NumField() {
		field := fields.Field(i)
		if name, _, ok := strings.Cut(field.Tag.Get("toml"), ","); ok {
			all = append(all, Setting{Name: name, Help: help[name], Required: field.Tag.Get("required") != "", field: i})
		}
	}
	return all
}

// Flag returns the name of the flag, without dashes.
func (s *Setting) Flag() string { return strings.ReplaceAll(s.Name, "_", "-") }

// Variable returns the name in the environment.
func (s *Setting) Variable() string { return "MANYKV_" + strings.ToUpper(s.Name) }

// in returns a pointer to the value: *string, *bool, *int, *int64 or *[]string.
func (s *Setting) in(c *Config) any {
	return reflect.ValueOf(c).Elem().Field(s.field).Addr().Interface()
}

// Kind describes the type, for the documentation.
func (s *Setting) Kind() string {
	switch s.in(new(Config)).(type) {
	case *[]string:
		return "list"
	case *bool:
		return "true or false"
	case *string:
		if config.IsPath(s.Name) {
			return "path"
		}
		return "text"
	default:
		if config.IsSize(s.Name) {
			return "size"
		}
		return "number"
	}
}

// inUnits formats a round size with its unit.
func inUnits(bytes int) string {
	if bytes%(1<<20) == 0 {
		return strconv.Itoa(bytes>>20) + "MiB"
	}
	return strconv.Itoa(bytes>>10) + "KiB"
}

// help describes each setting.
var help = map[string]string{
	"name":                "name of the node, which must match its certificate (default: the name in the certificate)",
	"data_dir":            "directory for all data of the node; created if it does not exist",
	"pid_file":            "file to write the process ID to; removed when the node stops (default: none)",
	"listen":              "address to listen on, `host:port`; the node uses both the TCP and the UDP port of this number (default 0.0.0.0:" + cluster.DefaultPort + ")",
	"advertise":           "`host:port` at which nodes and clients reach this node. Clients use no other address, so a node that its peers cannot reach there does not join, and hands over the shards that it leads (default: listen, if it names a host)",
	"carrier":             "transport to other nodes: auto (default) uses TCP and falls back to QUIC where TCP is blocked; tcp and quic use only that one",
	"ca_file":             "CA certificate of the cluster",
	"cert_file":           "certificate of the node",
	"key_file":            "private key of the node's certificate",
	"gossip_key_file":     "gossip key of the cluster",
	"join":                "`host:port` of other nodes, comma separated; the list may include this node, and one DNS name may resolve to all of them",
	"bootstrap_expect":    "number of empty nodes that form a new cluster together; 0 means never",
	"founded_file":        "file outside data_dir that a member with bootstrap_expect creates. While it exists, the node forms no new cluster, even if its disk is missing (default: the configuration file's name with .founded appended)",
	"auto_join":           "join the cluster without 'manykv node add', as a new node with an empty data directory or after having left",
	"auto_replace":        "replace the node's own lost data directory without 'manykv node replace'; the old directory becomes invalid and must never be started again",
	"stateful_set":        "`name` of the Kubernetes StatefulSet that this pod belongs to. On scale-down the node leaves the cluster before the pod ends, if at least " + strconv.Itoa(cluster.MinStaying) + " nodes remain. Any other stop waits while it would cost a shard its majority. Only the first bootstrap_expect pods form a new cluster",
	"auto_split":          "on (default): halve shards while there are fewer than two per node, and those over 8 GiB while there are fewer than four; off: only 'manykv shard split' does, as long as any running node has this value",
	"heal_after":          "how long a node may be down before its replicas are rebuilt on other nodes, such as 2h; off disables this. Use the same value on all nodes (default 30m)",
	"avoid_slow_nodes":    "true (default): move leaders and clients away from a node that is much slower than its peers; false: don't look for such nodes. Use the same value on all nodes",
	"shards":              "number of shards with which a new cluster begins; 0 means two per node. Fewer are split at once, unless auto_split is off",
	"replicas":            "number of replicas per shard in a new cluster; 0 means three. An existing cluster ignores it: use 'manykv shard replicas'",
	"log_store":           "storage engine of the Raft log: wal (default) or boltdb",
	"zone":                "failure domain of the node, such as eu-1a or rack-7; the replicas of a shard are spread across zones if there are enough",
	"cluster_version":     fmt.Sprintf("highest format version that the cluster may upgrade to; set it to the current version on one node to keep a downgrade possible during a rolling upgrade; 0 means %d", codec.NewestVersion),
	"log_level":           "minimum level of log messages: debug, info (default), warn or error",
	"journal_bytes":       fmt.Sprintf("size of the Raft log, all shards together, at which the node takes snapshots and truncates it; at least %s; 0 means %s, or less on a small disk", inUnits(cluster.MinJournalBytes), inUnits(cluster.DefaultJournalBytes)),
	"disk_reserve_bytes":  fmt.Sprintf("disk space that data may not use, so that the node can always start, compact and delete; at least %s; 0 means an eighth of the disk, at most 8GiB", inUnits(cluster.MinDiskReserveBytes)),
	"transfer_rate_bytes": fmt.Sprintf("bytes per second at which the node sends shards to other nodes, all transfers together; at least %s; 0 means %s", inUnits(cluster.MinTransferRateBytes), inUnits(cluster.DefaultTransferRateBytes)),
	"memory":              fmt.Sprintf("memory of the whole node, from which it sizes its caches, its buffers and Go's memory limit; at least %s; 0 means the container's limit, or else a quarter of the machine, and at most GOMEMLIMIT", inUnits(cluster.MinMemory)),
	"cache_bytes":         fmt.Sprintf("size of the block cache, which keeps indexes, filters and other parts of the tables on disk in memory; at least %s; 0 means a share of memory", inUnits(cluster.MinCacheBytes)),
	"value_cache_bytes":   fmt.Sprintf("size of the value cache, which keeps pairs in memory; at least %s; 0 means all memory that the rest of the node does not need", inUnits(cluster.MinCacheBytes)),
	"write_buffer_bytes":  fmt.Sprintf("size of the write buffers, which collect writes in memory before they are flushed to the tables on disk; at least %s; 0 means a share of memory", inUnits(cluster.MinCacheBytes)),
	"event_bytes":         fmt.Sprintf("memory for recent changes, from which watchers and continuous backups resume; at least %s; 0 means a share of memory", inUnits(cluster.MinCacheBytes)),
	"request_bytes":       fmt.Sprintf("size of each of a node's eight memory budgets for requests, writes and responses, including those of Redis and HTTP clients. Requests beyond a budget are refused as busy; at least %s; 0 means a share of memory", inUnits(cluster.MinRequestBytes)),
	"http":                "TCP address, `host:port`, to serve /metrics, /healthz and /readyz on (default: not served); anyone who can reach it can read them",
	"pprof":               "also serve Go profiles on the http address, under /debug/pprof/",
	"api":                 "TCP address, `host:port`, of the HTTP API and the console; may be the same as http (default: not served)",
	"api_tls":             "serve the HTTP API with TLS, using the node's certificate; needs another address in api than in http",
	"api_open":            "serve the HTTP API to other machines even if the cluster has no users: anyone who reaches the port may then read and write. Otherwise only this machine has access until there is a user",
	"api_hosts":           "host names allowed in URLs of the HTTP API while the cluster has no users, in addition to localhost and IP addresses; comma separated, such as kv.example.com or *.example.com",
	"redis":               "TCP address, `host:port`, for Redis clients (default: not served)",
	"redis_advertise":     "`host:port` to which this node sends Sentinel clients, if NAT or a proxy is in between (default: the address that the client has connected to)",
	"redis_master_name":   "name of the master that Sentinel clients ask for (default: mymaster)",
	"redis_tls":           "serve Redis clients with TLS, using the node's certificate",
	"redis_open":          "serve Redis clients on other machines even if the cluster has no users: anyone who reaches the port may then read and write. Otherwise only this machine has access until there is a user",
	"redis_databases":     "buckets of the Redis databases, `NUMBER=BUCKET`, comma separated, such as 1=sessions,20=jobs; the first write creates a bucket (default: 0=redis, 1=redis-1 and so on to 15=redis-15)",
	"redis_multi":         "what a spread Redis database does with commands and transactions whose keys are in several slots: atomic (default) refuses those that cannot be atomic; batch, or each, runs them as batches, in which only the part of each tag is atomic",
	"redis_order":         "order of a connection's commands in a spread Redis database: full (default) keeps it, at the cost of a round for each write to another tag; tag, or batch, lets writes to different tags take effect in any order",
	"redis_read":          "consistency level of reads by Redis clients: linearizable (default), leader (the same, but served only by leaders) or lease (equivalent if the nodes' clocks are accurate)",
	"slow_call":           fmt.Sprintf("log requests that take this long or longer, such as 250ms, with the time spent in each stage; off disables this (default %v)", cluster.DefaultSlowCall),
	"otlp":                "`URL` of an OpenTelemetry collector that receives spans by OTLP over HTTP, such as http://127.0.0.1:4318 (default: tracing is off)",
	"max_key_bytes":       fmt.Sprintf("maximum size of a key; 0 means %s", inUnits(kv.Limits{}.WithDefaults().KeyBytes)),
	"max_value_bytes":     fmt.Sprintf("maximum size of a value; 0 means the largest allowed, %s", inUnits(kv.MaxValueBytes)),
	"max_batch_keys":      fmt.Sprintf("maximum number of keys in a batch; 0 means %d", kv.Limits{}.WithDefaults().BatchKeys),
	"max_batch_bytes":     fmt.Sprintf("maximum size of a batch, keys and values together; 0 means %s", inUnits(kv.Limits{}.WithDefaults().BatchBytes)),
}

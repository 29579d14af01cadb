package server

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"

	httpapi "github.com/manykv/manykv/gateway/http"
)

// parsed holds the parsed values of settings that are given as text.
type parsed struct {
	Level     slog.Level
	slowCall  time.Duration  // as in cluster.Config: 0 is the default, negative is off
	healAfter time.Duration  // the value for cluster.Config.HealAfter
	databases map[int]string // buckets of Redis databases
	redisRead kv.Level
	file      string // the configuration file, set by Load; empty: none
}

// invalidError is the error about an invalid value of a setting.
type invalidError struct{ setting, says string }

func (e invalidError) Error() string { return e.setting + " " + e.says }

func invalid(setting, format string, args ...any) error {
	return invalidError{setting, fmt.Sprintf(format, args...)}
}

// check validates and parses the settings before anything is opened, and returns an error about the first invalid one.
func (c *Config) check() (err error) {
	if c.LogLevel != "" && c.Level.UnmarshalText([]byte(c.LogLevel)) != nil {
		return invalid("log_level", "%q, want debug, info, warn or error", c.LogLevel)
	}
	if c.slowCall, err = durationOrOff("slow_call", c.SlowCall, "250ms"); err != nil {
		return err
	}
	if c.healAfter, err = durationOrOff("heal_after", c.HealAfter, "30m"); err != nil {
		return err
	}
	if !slices.Contains([]string{"", "on", "off"}, c.AvoidSlowNodes) {
		return invalid("avoid_slow_nodes", "%q, want true or false", c.AvoidSlowNodes)
	}
	for _, check := range []func() error{c.checkLimits, c.checkNodeAddrs, c.checkHTTP, c.checkRedis, c.checkOTLP} {
		if err := check(); err != nil {
			return err
		}
	}
	err = c.node().Check()
	if wrong, ok := errors.AsType[*cluster.ConfigError](err); ok {
		field, _ := reflect.TypeFor[Config]().FieldByName(wrong.Field) // both structs use the same field name
		name, _, _ := strings.Cut(field.Tag.Get("toml"), ",")
		return invalid(name, "%s", wrong.Says)
	}
	return err
}

// durationOrOff parses a duration for cluster.Config, where 0 is the default and negative is off.
func durationOrOff(setting, text, example string) (time.Duration, error) {
	switch text {
	case "":
		return 0, nil
	case "off":
		return -1, nil
	}
	d, err := config.Duration(text)
	if err != nil || d <= 0 {
		return 0, invalid(setting, "%q, want a duration above 0, such as %s, or off", text, example)
	}
	return d, nil
}

// checkLimits adds the limits one by one, to name the one that is invalid.
func (c *Config) checkLimits() error {
	var l kv.Limits
	for _, limit := range []struct {
		name string
		got  int
		into *int
	}{
		{"max_key_bytes", c.MaxKeyBytes, &l.KeyBytes},
		{"max_value_bytes", c.MaxValueBytes, &l.ValueBytes},
		{"max_batch_keys", c.MaxBatchKeys, &l.BatchKeys},
		{"max_batch_bytes", c.MaxBatchBytes, &l.BatchBytes},
	} {
		*limit.into = limit.got
		if err := l.WithDefaults().Validate(); err != nil {
			return invalid(limit.name, "%d: %v", limit.got, err)
		}
	}
	return nil
}

func (c *Config) checkNodeAddrs() (err error) {
	if c.Listen != "" {
		if c.Listen, err = address.HostPort(c.Listen); err != nil {
			return invalid("listen", "%v", err)
		}
	}
	switch {
	case c.Advertise != "":
		if c.Advertise, err = address.Node(c.Advertise); err != nil {
			return invalid("advertise", "%v", err)
		}
		if cluster.Wildcard(c.Advertise) {
			return invalid("advertise", "%s names no host that others could use", c.Advertise)
		}
	case c.Listen == "" || cluster.Wildcard(c.Listen):
		return errors.New("missing: advertise (host:port); listen names no host that others could use")
	}
	if c.Join, err = address.Nodes(c.Join); err != nil {
		return invalid("join", "%v", err)
	}
	return nil
}

// checkTCP checks the address of a gateway, which may be empty.
func checkTCP(setting, addr string) error {
	if addr == "" {
		return nil
	}
	if _, _, err := address.Split(addr); err != nil {
		return invalid(setting, "%q, want host:port: %v", addr, err)
	}
	return nil
}

func (c *Config) checkHTTP() error {
	if err := cmp.Or(checkTCP("http", c.HTTP), checkTCP("api", c.API)); err != nil {
		return err
	}
	if c.APITLS && (c.API == "" || c.sharesHTTP()) {
		return invalid("api_tls", "true needs an address of its own in api, because metrics and health endpoints are served without TLS")
	}
	for _, host := range c.APIHosts {
		if err := httpapi.CheckHost(host); err != nil {
			return invalid("api_hosts", "%v", err)
		}
	}
	if c.PProf && c.HTTP == "" {
		return errors.New("pprof needs http, the address that it is served on")
	}
	return nil
}

// sharesHTTP reports whether the API is served on the same address as the metrics.
func (c *Config) sharesHTTP() bool {
	api, port, err := address.Split(c.API)
	http, same, httpErr := address.Split(c.HTTP)
	return err == nil && httpErr == nil && port == same && port != 0 && (api == http || cluster.Wildcard(c.API) && cluster.Wildcard(c.HTTP))
}

func (c *Config) checkRedis() (err error) {
	if err := checkTCP("redis", c.Redis); err != nil {
		return err
	}
	if err := c.checkSentinel(); err != nil {
		return err
	}
	c.databases = make(map[int]string)
	for _, item := range c.RedisDatabases {
		number, bucket, ok := strings.Cut(item, "=")
		db, err := strconv.Atoi(strings.TrimSpace(number))
		bucket = strings.TrimSpace(bucket)
		if !ok || err != nil || db < 0 || db > redis.MaxDatabase {
			return invalid("redis_databases", "%q, want NUMBER=BUCKET, such as 1=sessions, with a number up to %d", item, redis.MaxDatabase)
		}
		if err := kv.CheckBucketName(bucket); err != nil {
			return invalid("redis_databases", "%q: %v", item, err)
		}
		if other, taken := c.databases[db]; taken {
			return invalid("redis_databases", "%q: database %d is %q already", item, db, other)
		}
		c.databases[db] = bucket
	}
	if name := redis.DefaultBucket(0); c.databases[0] == "" && slices.Contains(slices.Collect(maps.Values(c.databases)), name) {
		return invalid("redis_databases", "%q, want another bucket for database 0, whose default is %q", strings.Join(c.RedisDatabases, ","), name)
	}
	// A transaction on stale reads would be retried until its node is up to date.
	if c.redisRead, err = kv.ParseLevel(c.RedisRead); err != nil || c.redisRead == kv.Stale {
		return invalid("redis_read", "%q, want linearizable, leader or lease", c.RedisRead)
	}
	if !slices.Contains([]string{"", "batch", "tag", "full"}, c.RedisOrder) {
		return invalid("redis_order", "%q, want full or tag", c.RedisOrder)
	}
	return CheckRedisMulti(c.RedisMulti)
}

func (c *Config) checkSentinel() error {
	if strings.ContainsFunc(c.RedisMasterName, func(r rune) bool { return r < '!' || r > '~' }) {
		return invalid("redis_master_name", "%q, want ASCII without spaces", c.RedisMasterName)
	}
	if c.RedisAdvertise == "" {
		return nil
	}
	if _, port, err := address.Split(c.RedisAdvertise); err != nil || port == 0 || cluster.Wildcard(c.RedisAdvertise) {
		return invalid("redis_advertise", "%q, want a host:port that clients can reach", c.RedisAdvertise)
	}
	return nil
}

// CheckRedisMulti checks the setting redis_multi.
func CheckRedisMulti(value string) error {
	if !slices.Contains([]string{"", "atomic", "batch", "each"}, value) {
		return invalid("redis_multi", "%q, want atomic or batch", value)
	}
	return nil
}

func (c *Config) checkOTLP() error {
	if c.OTLP == "" {
		return nil
	}
	if u, err := url.Parse(c.OTLP); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return invalid("otlp", "%q, want a URL such as http://127.0.0.1:4318", c.OTLP)
	}
	return nil
}

// filesHint explains how to create the files.
const filesHint = "'manykv cert ca' creates a cluster's CA and gossip key, 'manykv cert node' a node's certificate and key"

// podFilesHint is for a pod without a certificate, after scaling beyond the number created.
const podFilesHint = "the Secret has no certificate for this pod; the Helm chart creates certificates for as many pods as tls.generated.nodes gives"

// checkFiles returns an error if a file is missing, with a hint on how to create it.
func (c *Config) checkFiles() error {
	hint := filesHint
	if c.StatefulSet != "" {
		hint = podFilesHint
	}
	for _, f := range []struct{ name, path string }{
		{"ca_file", c.CAFile}, {"cert_file", c.CertFile}, {"key_file", c.KeyFile}, {"gossip_key_file", c.GossipKeyFile},
	} {
		if _, err := os.Stat(f.path); errors.Is(err, fs.ErrNotExist) {
			return exitcode.Hint(fmt.Errorf("%s: %w", f.name, err), hint)
		}
	}
	return nil
}

func (c *Config) limits() kv.Limits {
	return kv.Limits{KeyBytes: c.MaxKeyBytes, ValueBytes: c.MaxValueBytes, BatchKeys: c.MaxBatchKeys, BatchBytes: c.MaxBatchBytes}
}

// node returns the library's configuration.
func (c *Config) node() cluster.Config {
	return cluster.Config{
		Name: c.Name, DataDir: c.DataDir, Listen: c.Listen, Advertise: c.Advertise, Carrier: c.Carrier,
		CAFile: c.CAFile, CertFile: c.CertFile, KeyFile: c.KeyFile, GossipKeyFile: c.GossipKeyFile,
		Join: c.Join, BootstrapExpect: c.BootstrapExpect, ExpectSetting: c.chartValue("bootstrap_expect"), AutoJoin: c.AutoJoin, AutoReplace: c.AutoReplace,
		FoundedFile: c.FoundedFile, RedisBuckets: slices.Sorted(maps.Values(c.databases)),
		AutoSplit: c.AutoSplit, Shards: c.Shards, Replicas: c.Replicas, Zone: c.Zone, ClusterVersion: c.ClusterVersion,
		LogStore: c.LogStore, JournalBytes: c.JournalBytes, DiskReserveBytes: c.DiskReserveBytes, TransferRateBytes: c.TransferRateBytes,
		Memory: c.Memory, CacheBytes: c.CacheBytes, ValueCacheBytes: c.ValueCacheBytes,
		WriteBufferBytes: c.WriteBufferBytes, EventBytes: c.EventBytes, RequestBytes: c.RequestBytes,
		Limits: c.limits(), SlowCall: c.slowCall, HealAfter: c.healAfter, KeepSlowNodes: c.AvoidSlowNodes == "off",
	}
}
